package recovery

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// wait lets time pass in steps.
func (c *fakeCluster) wait(d time.Duration) {
	for ; d > 0; d -= time.Second {
		c.advance(time.Second)
	}
}

// takeAsked returns how many chunks the OSDs asked about since the last call.
func (c *fakeCluster) takeAsked() (n int) {
	c.with(func() { n, c.asked = c.asked, 0 })
	return n
}

// payloads returns the data of a chunk for each position in its acting set.
func (c *fakeCluster) payloads() [][]byte {
	if c.Map().Pools[1].Coding != nil {
		return encode(c.t)
	}
	return [][]byte{body, body, body}
}

// write stores a chunk as a client would, on the reachable OSDs of a map except skip.
func (c *fakeCluster) write(m *objstore.Map, n uint64, skip int) objstore.ChunkID {
	id, _, _ := c.chunk(n)
	payloads := c.payloads()
	for i, osd := range m.Acting(m.PoolOf(id), m.PoolOf(id).ChunkPG(id)) {
		if peer, err := c.Peer(osd); err == nil && osd != skip {
			if err := peer.PutChunk(c.t.Context(), id, payloads[i]); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	return id
}

// expectInPlace checks the first n chunks, and that all OSDs report a clean state.
func (c *fakeCluster) expectInPlace(when string, n uint64) {
	c.t.Helper()
	payloads := c.payloads()
	for i := range n {
		id, acting, _ := c.chunk(i)
		c.expect(fmt.Sprint(when, ", chunk ", i), id, acting...)
		for at, osd := range acting {
			if got, err := c.osds[osd].FetchChunk(c.t.Context(), id); err != nil || !bytes.Equal(got, payloads[at]) {
				c.t.Fatalf("%s: osd.%d has the wrong data for chunk %d: %v", when, osd, i, err)
			}
		}
	}
	for osd, o := range c.osds {
		if p := o.Progress(); p.CleanEpoch != c.Map().Epoch || p.Degraded || p.Missing != 0 || p.MissingBytes != 0 {
			c.t.Fatalf("%s: osd.%d reports %+v at epoch %d", when, osd, p, c.Map().Epoch)
		}
	}
}

// eachCoding runs a test on six running OSDs that have settled with some chunks.
func eachCoding(t *testing.T, chunks uint64, limit int, test func(*testing.T, *fakeCluster)) {
	for name, coding := range map[string]*objstore.Coding{"replicas": nil, "shards": {K: 2, M: 2}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 6, coding)
				c.m.Pools[1].PGs = 128
				payloads := c.payloads()
				for n := range chunks {
					id, acting, _ := c.chunk(n)
					for i, osd := range acting {
						c.put(id, payloads[i], osd)
					}
				}
				for id, o := range c.osds {
					o.boot(id, limit)
				}
				c.wait(2 * saveInterval)
				c.takeAsked()
				test(t, c)
			})
		})
	}
}

func TestRequestsFollowChange(t *testing.T) {
	for _, chunks := range []uint64{500, 2000} {
		eachCoding(t, chunks, maxTasks, func(t *testing.T, c *fakeCluster) {
			size := c.Map().Pools[1].Size
			expect := func(when string, changed int) {
				t.Helper()
				c.wait(time.Minute)
				asked := c.takeAsked()
				t.Logf("%d chunks, %s: asked about %d", chunks, when, asked)
				if limit := 4 * size * size * changed; asked > limit {
					t.Errorf("%s: asked about %d chunks, want at most %d", when, asked, limit)
				}
			}
			for range 6 {
				c.advance(10 * time.Minute)
			}
			expect("an idle hour", 0)
			c.changeMap(func(m *objstore.Map) { m.Pools[1].FirstPGs, m.Pools[1].PlacedPGs, m.Pools[1].PGs = 128, 128, 200 })
			expect("a split that moves nothing", 0)

			pool := &c.Map().Pools[1]
			id, acting, outsider := c.chunk(0)
			pg, moved := pool.PlacedAs(pool.ChunkPG(id)), 0
			for n := range chunks {
				if id, _, _ := c.chunk(n); pool.PlacedAs(pool.ChunkPG(id)) == pg {
					moved++
				}
			}
			c.changeMap(func(m *objstore.Map) {
				m.Pools[1].Upmaps = []objstore.Upmap{{PG: pg, Pairs: [][2]int{{acting[0], outsider}}}}
			})
			expect("an upmap", moved)
			c.expectInPlace("after the upmap", chunks)

			c.osds[0].kill()
			c.changeMap(func(m *objstore.Map) { m.OSDs[0].Up = false })
			expect("an OSD goes down", 0)
			const missed = 100
			for n := range uint64(missed) {
				c.write(c.Map(), chunks+n, -1)
			}
			expect("writes without it", missed)
			c.advance(time.Hour)
			expect("an hour without it", 0)
			c.osds[0].boot(0, maxTasks)
			c.changeMap(func(m *objstore.Map) { m.OSDs[0].Up = true })
			expect("its return", missed)
			c.expectInPlace("after the return", chunks+missed)
		})
	}
}

func TestIncompleteWriteIsRepaired(t *testing.T) {
	eachCoding(t, 0, maxTasks, func(t *testing.T, c *fakeCluster) {
		_, acting, _ := c.chunk(0)
		c.with(func() { c.osds[acting[1]].unreachable = true })
		c.write(c.Map(), 0, -1)
		c.wait(2 * storeDelay)
		if p := c.osds[acting[0]].Progress(); !p.Degraded {
			t.Errorf("progress while a member does not respond: %+v", p)
		}
		c.with(func() { c.osds[acting[1]].unreachable = false })
		c.wait(3 * retryInterval)
		c.expectInPlace("after a timeout", 1)

		id, acting, _ := c.chunk(1)
		c.with(func() { c.unreferenced[id] = true })
		c.write(c.Map(), 1, acting[0])
		c.wait(time.Minute)
		c.expect("before the commit", id, acting[1:]...)
		c.with(func() { c.unreferenced[id] = false })
		c.wait(20 * time.Second)
		c.expectInPlace("after a late commit", 2)

		_, acting, _ = c.chunk(2)
		c.write(c.Map(), 2, acting[0])
		for id, o := range c.osds {
			o.kill()
			o.boot(id, maxTasks)
		}
		c.wait(3 * retryInterval)
		c.expectInPlace("after a crash before the first check", 3)
	})
}

func TestMissingBytesCoverTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = 2*BatchSize + 1
		c := newCluster(t, 3, nil)
		for n := range uint64(chunks) {
			id, _, _ := c.chunk(n)
			c.put(id, body, 0)
		}
		c.putErr = objstore.Unavailable // no transfer succeeds
		c.start(c.osds[0].Run)
		c.advance(settleDelay)
		if p := c.osds[0].Progress(); p.Missing != 2*chunks || p.MissingBytes != int64(2*chunks*len(body)) || p.CleanEpoch != 0 {
			t.Errorf("progress: %+v", p)
		}
	})
}

// Scrub's damage list reports such a chunk. Recovery must not retry it for ever.
func TestLostChunkLeavesTheBacklogUntilItIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		id, _, _ := c.chunk(0)
		c.put(id, body, 0)
		c.osds[0].damaged[id], c.osds[1].unreachable = true, true
		c.start(c.osds[0].Run)
		c.advance(settleDelay)
		if p := c.osds[0].Progress(); !p.Degraded || p.CleanEpoch != 0 {
			t.Errorf("progress while an OSD may have a good copy: %+v", p)
		}
		c.with(func() { c.osds[1].unreachable = false })
		c.wait(3 * retryInterval)
		if p := c.osds[0].Progress(); p.Missing != 0 || p.Degraded || p.CleanEpoch != 1 {
			t.Errorf("progress without a good copy: %+v", p)
		}
		if err := c.osds[0].Replace(id, body, -1); err != nil {
			t.Fatal(err)
		}
		c.wait(3 * retryInterval)
		c.expect("after the repair", id, 0, 1, 2)
	})
}

func TestSilentLossIsRepaired(t *testing.T) {
	const chunks = 50
	eachCoding(t, chunks, maxTasks, func(_ *testing.T, c *fakeCluster) {
		c.with(func() { clear(c.osds[2].chunks) })
		c.changeMap(func(m *objstore.Map) { m.OSDs[2].Run = "restored.1" })
		c.wait(3 * retryInterval)
		c.expectInPlace("after a restore", chunks)

		// Only the last member scrubs the chunk, so it must take over from the first.
		id, acting, _ := c.chunk(0)
		c.with(func() { delete(c.osds[acting[1]].chunks, id) })
		c.osds[acting[2]].Recheck([]objstore.ChunkID{id})
		c.wait(patience + time.Minute)
		c.expectInPlace("after a scrub", chunks)
	})
}

func TestDroppedCopyIsReclaimed(t *testing.T) {
	eachCoding(t, 1, maxTasks, func(_ *testing.T, c *fakeCluster) {
		id, acting, outsider := c.chunk(0)
		c.changeMap(func(m *objstore.Map) {
			m.Pools[1].Upmaps = []objstore.Upmap{{PG: m.Pools[1].ChunkPG(id), Pairs: [][2]int{{acting[0], outsider}}}}
		})
		c.wait(3 * retryInterval)
		for _, o := range c.osds { // as if they had seen the copy just before it was dropped
			if o != c.osds[acting[0]] {
				o.stop()
				o.with(func() { o.unreachable = false })
			}
		}
		c.expect("after the move", id, append(slices.Clone(acting[1:]), outsider)...)
		c.changeMap(func(m *objstore.Map) { m.Pools[1].Upmaps = nil })
		c.wait(releaseDelay)
		c.expect("after the move was reverted", id, append(acting, outsider)...)
	})
}

// TestRandomFaultsConverge mixes incomplete writes, crashes and map changes, with a
// list so short that most chunks need sweeps.
func TestRandomFaultsConverge(t *testing.T) {
	for seed := range uint64(harness.Scale(2, 20)) {
		limit := []int{8, maxTasks}[seed%2]
		eachCoding(t, 20, limit, func(t *testing.T, c *fakeCluster) {
			t.Log("seed", seed)
			rng, chunks, old, down := rand.New(rand.NewPCG(seed, 0)), uint64(20), c.Map(), -1
			revive := func() {
				c.osds[down].boot(down, limit)
				c.changeMap(func(m *objstore.Map) { m.OSDs[down].Up, m.OSDs[down].In = true, true })
				down = -1
			}
			for range 60 {
				osd := rng.IntN(len(c.osds))
				switch op := rng.IntN(8); {
				case op < 3:
					for range 5 {
						c.write([]*objstore.Map{old, c.Map()}[rng.IntN(2)], chunks, osd)
						chunks++
					}
				case op == 3 && down >= 0:
					revive()
				case op == 3:
					down = osd
					c.osds[osd].kill()
					c.changeMap(func(m *objstore.Map) { m.OSDs[osd].Up, m.OSDs[osd].In = false, rng.IntN(2) == 0 })
				case op == 4 && osd != down:
					c.osds[osd].kill()
					c.osds[osd].boot(osd, limit)
				case op == 5:
					old = c.Map()
					c.changeMap(func(m *objstore.Map) { m.OSDs[osd].Weight = float64(1 + rng.IntN(2)) })
				case op == 6:
					c.changeMap(func(m *objstore.Map) {
						p := &m.Pools[1]
						p.FirstPGs, p.PlacedPGs, p.PGs = 128, p.PGs, p.PGs+rng.IntN(40)
					})
				}
				c.wait([]time.Duration{0, 2 * time.Second, 8 * time.Second, 70 * time.Second}[rng.IntN(4)])
			}
			if down >= 0 {
				revive()
			}
			c.wait(3 * patience)
			c.expectInPlace("at the end", chunks)
			c.takeAsked()
			if c.advance(time.Hour); c.takeAsked() != 0 {
				t.Error("the clean cluster still asks about chunks")
			}
		})
	}
}
