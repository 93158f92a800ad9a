package chunkio

import (
	"slices"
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
		time.Sleep(2 * avoidOSDFor)
		c.changeMap(func(m *objstore.Map) { m.OSD(1).Slow = true })
		expect(t, nil, 0, read)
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

func TestLongReadIsDivided(t *testing.T) {
	for name, tc := range map[string]struct {
		size, busy int
		host       string
		want       []int // bytes from each OSD, ascending
	}{
		"short":         {size: 2<<20 - 1, want: []int{0, 0, 2<<20 - 1}},
		"two parts":     {size: 2<<20 + 1, want: []int{0, 1 << 20, 1<<20 + 1}},
		"three parts":   {size: 3 << 20, want: []int{1 << 20, 1 << 20, 1 << 20}},
		"one busy":      {size: 3 << 20, busy: 1, want: []int{0, 3 << 19, 3 << 19}},
		"all busy":      {size: 3 << 20, busy: 3, want: []int{0, 0, 3 << 20}},
		"local replica": {size: 3 << 20, host: "h1", want: []int{0, 0, 3 << 20}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, data := newFakeCluster(t, 3, replicated), randomData(objstore.ChunkSize)
			c.store.cfg.Host = tc.host
			expect(t, nil, 0, func() error { return c.put(data) })
			for osd := range tc.busy {
				c.store.reads.claim(objstore.ChunkID{}, []target{{osd: osd}}, 1)
			}
			for _, o := range c.osds {
				o.set(testHedge, nil)
			}
			expect(t, nil, testHedge, func() error { return c.read(data, 7, tc.size) })
			got := []int{c.osds[0].served, c.osds[1].served, c.osds[2].served}
			if slices.Sort(got); !slices.Equal(got, tc.want) {
				t.Errorf("%s: the OSDs served %v bytes, want %v", name, got, tc.want)
			}
			if n := len(c.store.reads.active); n != tc.busy {
				t.Errorf("%s: %d reads remain in flight, want %d", name, n, tc.busy)
			}
		})
	}
}

func TestDividedReadNeedsOneGoodReplica(t *testing.T) {
	for _, failure := range []error{objstore.Unavailable, objstore.Corrupt, objstore.NotFound} {
		synctest.Test(t, func(t *testing.T) {
			c, data := newFakeCluster(t, 3, replicated), randomData(objstore.ChunkSize)
			read := func() error { return c.read(data, 0, len(data)) }
			expect(t, objstore.Corrupt, 0, read)
			expect(t, nil, 0, func() error { return c.put(data) })
			c.osds[0].set(0, failure)
			c.osds[1].set(time.Hour, nil)
			if err := read(); err != nil {
				t.Errorf("beside a replica that fails with %v: %v", failure, err)
			}
		})
	}
}
