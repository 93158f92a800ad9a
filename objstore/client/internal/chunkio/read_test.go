package chunkio

import (
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

func TestHedgedReadAvoidsTheSlowOSD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := newFakeCluster(t, 3, replicated), randomData(100)
		c.store.cfg.Host = "h1"
		expect(t, nil, 0, func() error { return c.put(data) })
		c.osds[1].set(time.Hour, nil)
		read := func() error { return c.read(data, 0, len(data)) }
		expect(t, nil, testHedge, read)
		expect(t, nil, 0, read)
		time.Sleep(2 * avoidOSDFor)
		expect(t, nil, testHedge, read)
	})
}

func TestCorruptNeedsEveryOSD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, data := newFakeCluster(t, 3, replicated), randomData(10)
		read := func() error { return c.read(data, 0, len(data)) }
		expect(t, objstore.Corrupt, 0, read)
		c.osds[0].set(0, objstore.Unavailable)
		expect(t, objstore.Unavailable, testTimeout, read)
		c.changeMap(func(m *objstore.Map) { m.OSD(0).Up = false })
		expect(t, objstore.Unavailable, testTimeout, read)
		c.freed = true
		expect(t, objstore.Stale, 0, read)
	})
}

func TestReadFindsAnEarlierPlacement(t *testing.T) {
	for _, pool := range []objstore.Pool{replicated, coded} {
		synctest.Test(t, func(t *testing.T) {
			c, data := newFakeCluster(t, 12, pool), randomData(1000)
			expect(t, nil, 0, func() error { return c.put(data) })
			c.changeMap(func(m *objstore.Map) {
				for _, id := range c.placement() {
					m.OSD(id).In = false
				}
			})
			expect(t, nil, 0, func() error { return c.read(data, 0, len(data)) })
		})
	}
}

func TestCodedReadSurvivesTwoFailures(t *testing.T) {
	r := harness.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		c, data := newFakeCluster(t, 6, coded), randomData(200_001)
		expect(t, nil, 0, func() error { return c.put(data) })
		failures := []error{nil, objstore.Unavailable, objstore.Corrupt, objstore.NotFound}
		for range 100 {
			for _, o := range c.osds {
				o.set(0, nil)
			}
			for range 2 {
				c.osds[r.IntN(6)].set(time.Duration(r.IntN(2))*time.Hour, failures[r.IntN(len(failures))])
			}
			off := r.IntN(len(data))
			if err := c.read(data, off, 1+r.IntN(len(data)-off)); err != nil {
				t.Fatal(err)
			}
		}
	})
}
