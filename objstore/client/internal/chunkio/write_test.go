package chunkio

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestPutNeedsAQuorum(t *testing.T) {
	for name, tc := range map[string]struct {
		failures []error // of the first OSDs
		want     error
		duration time.Duration
	}{
		"no failure":           {},
		"one OSD fails":        {failures: []error{objstore.Unavailable}},
		"one OSD is full":      {failures: []error{objstore.NoSpace}},
		"two OSDs are full":    {[]error{objstore.NoSpace, objstore.NoSpace}, objstore.NoSpace, 0},
		"one full, one failed": {[]error{objstore.NoSpace, objstore.Unavailable}, objstore.Unavailable, testTimeout},
		"conflicting contents": {[]error{objstore.ErrChunkConflict}, objstore.ErrChunkConflict, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t, 3, replicated)
				for i, err := range tc.failures {
					c.osds[i].set(0, err)
				}
				expect(t, tc.want, tc.duration, func() error { return c.put(randomData(10)) })
				if n := c.copies(); tc.want == nil && n != 3-len(tc.failures) {
					t.Errorf("%d OSDs have the chunk", n)
				}
			})
		})
	}
}

func TestLateWriteHasItsOwnCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := newFakeCluster(t, 3, replicated), randomData(100)
		c.osds[0].set(2*testSlow, nil)
		expect(t, nil, testSlow, func() error { return c.put(data) })
		clear(data)
		time.Sleep(testSlow)
		synctest.Wait()
		if !bytes.Equal(c.osds[0].chunks[testID], randomData(100)) || len(c.store.lateWrites) != 0 {
			t.Errorf("the slow OSD lacks the data, or %d slots are still taken", len(c.store.lateWrites))
		}
	})
}

func TestPutLeavesOutAFrozenOSD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 3, replicated)
		c.frozen = true
		c.osds[0].set(2*testSlow, nil)
		expect(t, nil, probeAfter+probeTimeout, func() error { return c.put(randomData(100)) })
		c.osds[1].set(2*testSlow, nil)
		expect(t, nil, 2*testSlow, func() error { return c.put(randomData(100)) }) // the quorum needs one of them
	})
}

func TestPutFollowsTheMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, 6, replicated)
		stalled := c.placement()[:2]
		for _, id := range stalled {
			c.osds[id].set(time.Hour, nil)
		}
		time.AfterFunc(time.Second, func() {
			c.changeMap(func(m *objstore.Map) { m.OSD(stalled[0]).In, m.OSD(stalled[1]).In = false, false })
		})
		expect(t, nil, time.Second, func() error { return c.put(randomData(10)) })
		if n := c.copies(); n != 3 {
			t.Errorf("%d OSDs have the chunk", n)
		}
	})
}

func TestUnreachableClusterFailsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := newFakeCluster(t, 3, replicated), randomData(10)
		c.unreachable = true
		expect(t, objstore.Unavailable, 0, func() error { return c.put(data) })
		expect(t, objstore.Unavailable, 0, func() error { return c.read(data, 0, 10) })
	})
}

func enableCompression(m *objstore.Map) {
	m.Format, m.Compression.Mode = objstore.MapFormat, objstore.CompressionOn
}

func TestReplicasReceiveCompressedBlocks(t *testing.T) {
	c, data := newFakeCluster(t, 3, replicated), bytes.Repeat([]byte("mail "), 30_000)
	c.changeMap(enableCompression)
	c.store.cfg.Slow = testTimeout
	if err := c.put(data); err != nil {
		t.Fatal(err)
	}
	if n := c.osds[0].listSize; n == 0 || n > len(data)/10 {
		t.Errorf("%d of %d bytes were sent", n, len(data))
	}
}

func TestListInUseIsNotRecycled(t *testing.T) {
	for name, failure := range map[string]error{"late write": nil, "failed attempt": objstore.NoSpace} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster(t, 3, replicated)
			c.changeMap(enableCompression)
			if c.osds[0].set(2*testSlow, nil); failure != nil {
				c.osds[0].set(0, failure)
			}
			if err := c.put(randomData(100)); err != nil || cap(c.store.lists.get(0)) > 0 {
				t.Errorf("%s: the list was recycled, or: %v", name, err)
			}
			time.Sleep(testSlow)
		})
	}
}
