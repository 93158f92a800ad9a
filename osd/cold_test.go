package osd

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/disk/faulty"
	"pillarbox/internal/core/simhook"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/test/harness"
)

// coldCluster has three OSDs in simulated time. It counts and delays the database reads of
// their replicas. Without the build tag sim, a test hangs if Raft waits for a delayed read.
type coldCluster struct {
	*fabric
	reads atomic.Int64
	delay [3]atomic.Int64
}

func withColdCluster(t *testing.T, test func(*testing.T, *coldCluster), changes ...func(*objstore.Map)) {
	simhook.Prepare()
	synctest.Test(t, func(t *testing.T) {
		c := &coldCluster{fabric: newFabric(t, 3, changes...)}
		defer func() {
			for id := range c.delay {
				c.delay[id].Store(0)
			}
			time.Sleep(time.Minute)
		}()
		for id := range c.delay {
			c.stop(id)
			d, err := faulty.New(faulty.Options{Dir: filepath.Join(c.dir, fmt.Sprint("osd.", id))})
			require(t, err)
			t.Cleanup(func() { c.stop(id); require(t, d.Close()) })
			d.OnLookup(func() {
				if bytes.Contains(debug.Stack(), []byte("engine.(*State).")) {
					c.reads.Add(1)
					time.Sleep(time.Duration(c.delay[id].Load()))
				}
			})
			c.start(id)
		}
		harness.Eventually(t, "three voters everywhere", c.whole)
		c.makeVolumes(0, 1)
		time.Sleep(20 * time.Second) // the leaders settle and flush
		test(t, c)
	})
}

// terms returns the sum of the groups' terms, which each election raises.
func (c *coldCluster) terms() (sum uint64) {
	for _, g := range c.all()[0].replicas.Hosted() {
		sum += g.Status().Term
	}
	return sum
}

const slowRead = int64(5 * time.Second) // longer than any election timeout

func TestSlowReadsCauseNoFailover(t *testing.T) {
	withColdCluster(t, func(t *testing.T, c *coldCluster) {
		ctx, pg, root := t.Context(), c.m.Group(1), objstore.VolumeRoot(1)
		o := c.leader(pg)
		c.delay[o.opt.ID].Store(slowRead)
		check := func(name string, request func() error) {
			terms, reads := c.terms(), c.reads.Load()
			var stalled atomic.Bool
			time.AfterFunc(3*time.Second, func() { stalled.Store(o.replicas.StalledForTest()) })
			err := request()
			time.Sleep(20 * time.Second)
			if err != nil || c.terms() != terms || stalled.Load() || c.reads.Load() == reads {
				t.Fatalf("%s: %d reads, %d elections, leases stalled: %t, error: %v", name, c.reads.Load()-reads, c.terms()-terms, stalled.Load(), err)
			}
		}
		check("read", func() error { _, err := o.GetAttr(ctx, pg, root); return err })
		check("view", func() error { _, err := view(o, pg, volume.Volumes); return err })
		check("change", func() error {
			_, err := o.Apply(ctx, pg, objstore.Request{}, objstore.Create{Parent: root, Name: "m", Mode: objstore.ModeRegular}, objstore.Committed)
			return err
		})
		check("body", func() error { _, err := member(o, pg).BodyRemoved(objstore.ChunkID{Ino: root}); return err })
	})
}

func TestSlowNewLeaderIsElectedOnce(t *testing.T) {
	withColdCluster(t, func(t *testing.T, c *coldCluster) {
		old := c.leader(c.m.Group(1))
		want := c.terms() + uint64(old.Stats().Leads)
		for id := range c.delay {
			c.delay[id].Store(slowRead)
		}
		c.setMap(func(m *objstore.Map) { m.OSD(old.opt.ID).AvoidLeading = true })
		time.Sleep(2 * time.Minute)
		if !c.whole() || c.terms() != want {
			t.Errorf("all groups serve: %t; the terms add up to %d, want %d", c.whole(), c.terms(), want)
		}
	})
}

func TestHungReadEndsLeaderships(t *testing.T) {
	withColdCluster(t, func(t *testing.T, c *coldCluster) {
		pg := c.m.Group(1)
		o := c.leader(pg)
		c.delay[o.opt.ID].Store(int64(time.Minute))
		result := make(chan error, 1)
		go func() {
			_, err := o.Apply(t.Context(), pg, objstore.Request{}, objstore.Create{Parent: objstore.VolumeRoot(1), Name: "m", Mode: objstore.ModeRegular}, objstore.Ordered)
			result <- err
		}()
		time.Sleep(20 * time.Second)
		if n := o.Stats().Leads; n != 0 || !slices.ContainsFunc(c.all(), func(o *OSD) bool { return leads(o, pg) }) {
			t.Errorf("no failover: the OSD leads %d groups", n)
		}
		c.delay[o.opt.ID].Store(0)
		if err := <-result; !errors.Is(err, objstore.Elsewhere) {
			t.Errorf("the deposed leader's change: got %v, want Elsewhere", err)
		}
		harness.Eventually(t, "the OSD leads again", member(o, pg).Leads)
	})
}
