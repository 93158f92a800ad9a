package recovery

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

var body = bytes.Repeat([]byte("a message "), 100)

func TestSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		o := c.osds[0]
		expect := func(when string, passes int, epoch uint64) {
			t.Helper()
			var got int
			c.with(func() { got = o.passes })
			if clean := o.Progress().CleanEpoch; got != passes || clean != epoch {
				t.Fatalf("%s: %d passes and clean at epoch %d, want %d and %d", when, got, clean, passes, epoch)
			}
		}
		id, acting, _ := c.chunk(1)
		c.put(id, body, acting...)
		c.start(o.Run)
		c.advance(settleDelay)
		expect("after the start", 1, 1)
		c.advance(24 * time.Hour)
		expect("after an idle day", 1, 1)
		for range 3 {
			c.changeMap(func(m *objstore.Map) { m.OSDs[1].Run += "x" })
			c.advance(settleDelay - 1)
		}
		expect("during a burst of map changes", 1, 1)
		c.advance(1)
		expect("after the burst", 2, 4)
		c.changeMap(func(m *objstore.Map) { m.Flags, m.OSDs[1].Run = []string{objstore.FlagNoRecover}, "y" })
		c.advance(settleDelay)
		expect("with norecover", 2, 5)
		c.changeMap(func(m *objstore.Map) { m.Flags = nil })
		c.advance(settleDelay)
		expect("after norecover", 3, 6)
	})
}

func TestLeaderOutsideActingSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 4, nil)
		members := c.m.Acting(c.m.Meta(), 0)
		leader := slices.IndexFunc(c.m.OSDs, func(o objstore.OSDInfo) bool { return !slices.Contains(members, o.ID) })
		for _, osd := range members {
			c.osds[osd].notLeader = &objstore.LeaderError{Leader: leader}
		}
		id, acting, _ := c.chunk(1)
		holder := acting[slices.IndexFunc(acting, func(osd int) bool { return osd != leader })]
		c.put(id, body, holder)
		c.start(c.osds[holder].Run)
		c.advance(settleDelay)
		c.expect("while the metadata group moves", id, acting...)
	})
}

func TestSurplusCopyOutlivesBackfill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 4, nil)
		id, acting, outsider := c.chunk(1)
		removed, _, other := c.chunk(2)
		c.put(id, body, outsider)
		c.put(removed, body, other)
		c.unreferenced[removed] = true
		c.osds[acting[2]].unreachable = true
		for _, o := range c.osds {
			c.start(o.Run)
		}
		c.advance(settleDelay)
		c.advance(retryInterval)
		c.expect("with a member unreachable", id, outsider, acting[0], acting[1])
		if p := c.osds[outsider].Progress(); p.CleanEpoch != 0 || p.Copied != 2 || p.Bytes != 2*int64(len(body)) {
			t.Errorf("progress with a member unreachable: %+v", p)
		}
		c.with(func() { c.osds[acting[2]].unreachable = false })
		c.changeMap(func(m *objstore.Map) { m.Flags = []string{objstore.FlagNoRebalance} })
		c.advance(settleDelay)
		c.advance(retryInterval)
		c.expect("with norebalance", id, append(acting, outsider)...)
		c.changeMap(func(m *objstore.Map) { m.Flags = nil })
		c.advance(settleDelay)
		c.expect("after recovery", id, acting...)
		c.expect("an unreferenced chunk", removed, other)
	})
}

func TestFullOSDIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		id, acting, _ := c.chunk(1)
		c.put(id, body, acting[0])
		c.m.OSDs[acting[2]].Full = objstore.BackfillFull
		o := c.osds[acting[0]]
		c.start(o.Run)
		c.advance(settleDelay)
		c.expect("with a full member", id, acting[:2]...)
		if p := o.Progress(); p.Blocked != 1 || p.CleanEpoch != 0 {
			t.Errorf("progress with a full member: %+v", p)
		}
		c.with(func() { c.m.OSDs[acting[2]].Full = "" })
		c.advance(fullInterval - 1)
		c.expect("before the retry", id, acting[:2]...)
		c.advance(1)
		c.expect("after the retry", id, acting...)
	})
}

func encode(t *testing.T) [][]byte {
	code, err := ec.New(2, 2)
	if err != nil {
		t.Fatal(err)
	}
	shards, err := code.Encode(body)
	if err != nil {
		t.Fatal(err)
	}
	return shards
}

func TestShardsReachTheirOSDs(t *testing.T) {
	const none, outside = -1, 4
	for name, positions := range map[string][4]int{ // by shard: the position in the acting set of the OSD that has it
		"lost":    {0, none, 2, none},
		"stray":   {0, 1, 2, outside},
		"swapped": {0, 2, 1, 3},
		"rotated": {1, 2, 3, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, shards := newCluster(t, 5, &objstore.Coding{K: 2, M: 2}), encode(t)
				id, acting, outsider := c.chunk(1)
				for shard, at := range positions {
					if at != none {
						c.put(id, shards[shard], append(acting, outsider)[at])
					}
				}
				for _, o := range c.osds {
					c.start(o.Run)
				}
				for range 10 {
					c.advance(retryInterval)
				}
				c.expect("after recovery", id, acting...)
				for shard, osd := range acting {
					if got, err := c.osds[osd].FetchChunk(t.Context(), id); err != nil || !bytes.Equal(got, shards[shard]) {
						t.Errorf("osd.%d does not have shard %d: %v", osd, shard, err)
					}
					if p := c.osds[osd].Progress(); p.CleanEpoch != 1 || p.Missing != 0 || p.Lost != 0 {
						t.Errorf("progress of osd.%d: %+v", osd, p)
					}
				}
			})
		})
	}
}

func TestRepair(t *testing.T) {
	for _, kind := range []string{"replica", "small body", "shard"} {
		t.Run(kind, func(t *testing.T) {
			c, data := newCluster(t, 3, nil), [][]byte{body, body, body}
			if kind == "shard" {
				c, data = newCluster(t, 4, &objstore.Coding{K: 2, M: 2}), encode(t)
			}
			id, acting, _ := c.chunk(1)
			if kind == "small body" {
				id.Version = objstore.ResidentVersion | 1
			}
			for i, osd := range acting {
				c.put(id, data[i], osd)
				c.osds[osd].damaged[id] = i < 3
			}
			o := c.osds[acting[1]]
			if _, err := o.Repair(t.Context(), id); err == nil {
				t.Fatal("repaired without enough good data")
			}
			if _, err := o.FetchChunk(t.Context(), id); !errors.Is(err, objstore.Corrupt) {
				t.Fatalf("after a failed repair, a read returns %v", err)
			}
			c.osds[acting[2]].damaged[id] = false
			if got, err := o.Repair(t.Context(), id); err != nil || !bytes.Equal(got, data[1]) {
				t.Fatalf("the repair returned %d bytes and %v", len(got), err)
			}
			if got, err := o.FetchChunk(t.Context(), id); err != nil || !bytes.Equal(got, data[1]) {
				t.Fatalf("after the repair, a read returns %d bytes and %v", len(got), err)
			}
		})
	}
}
