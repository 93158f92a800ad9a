package recovery

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// fakeCluster is a set of OSDs in memory. Its tests run in a synctest bubble, so
// that advance can wait until the components are idle.
type fakeCluster struct {
	t     *testing.T
	clock *clockwork.FakeClock
	osds  []*fakeOSD

	mu           sync.Mutex
	m            *objstore.Map
	unreferenced map[objstore.ChunkID]bool
	unlinked     map[objstore.Ino]bool
	purgeErr     error
}

type fakeOSD struct {
	*fakeCluster
	*Recoverer
	chunks      map[objstore.ChunkID][]byte
	damaged     map[objstore.ChunkID]bool
	unreachable bool
	passes      int
}

// newCluster has a data pool of three replicas, or one with the given coding.
func newCluster(t *testing.T, osds int, coding *objstore.Coding) *fakeCluster {
	data := objstore.Pool{ID: 1, Name: "data", Kind: objstore.DataPool, Size: 3, MinSize: 1, PGs: 8, ChunkSize: objstore.ChunkSize}
	if coding != nil {
		data.Coding, data.Size = coding, coding.K+coding.M
	}
	c := &fakeCluster{
		t: t, clock: clockwork.NewFakeClock(), unreferenced: map[objstore.ChunkID]bool{}, unlinked: map[objstore.Ino]bool{},
		m: &objstore.Map{Epoch: 1, Pools: []objstore.Pool{{Name: "meta", Kind: objstore.MetaPool, Size: 3, MinSize: 1, PGs: 1}, data}},
	}
	for id := range osds {
		c.m.OSDs = append(c.m.OSDs, objstore.OSDInfo{ID: id, Host: fmt.Sprint("h", id), Weight: 1, Up: true, In: true})
		o := &fakeOSD{fakeCluster: c, chunks: map[objstore.ChunkID][]byte{}, damaged: map[objstore.ChunkID]bool{}}
		o.Recoverer = New(o, c.options(id))
		c.osds = append(c.osds, o)
	}
	return c
}

func (c *fakeCluster) options(id int) Options {
	return Options{ID: id, Clock: c.clock, Log: slog.New(slog.DiscardHandler)}
}

// start runs a loop until the test ends.
func (c *fakeCluster) start(run func(context.Context)) {
	go run(c.t.Context())
	synctest.Wait()
}

func (c *fakeCluster) advance(d time.Duration) {
	synctest.Wait()
	c.clock.Advance(d)
	synctest.Wait()
}

func (c *fakeCluster) with(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

func (c *fakeCluster) changeMap(change func(*objstore.Map)) {
	c.with(func() {
		c.m = c.m.Clone()
		c.m.Epoch++
		change(c.m)
	})
	for _, o := range c.osds {
		o.MapChanged()
	}
}

// chunk returns a chunk ID, its acting set and one OSD outside that set, or -1.
func (c *fakeCluster) chunk(n uint64) (id objstore.ChunkID, acting []int, outsider int) {
	id = objstore.ChunkID{Ino: objstore.MakeIno(1, 2), Version: objstore.PooledVersion(1, 7, n)}
	pool := c.Map().PoolOf(id)
	acting = c.Map().Acting(pool, pool.ChunkPG(id))
	for osd := range c.osds {
		if !slices.Contains(acting, osd) {
			return id, acting, osd
		}
	}
	return id, acting, -1
}

func (c *fakeCluster) put(id objstore.ChunkID, data []byte, osds ...int) {
	c.with(func() {
		for _, osd := range osds {
			c.osds[osd].chunks[id] = data
		}
	})
}

// expect checks that exactly these OSDs have a chunk.
func (c *fakeCluster) expect(when string, id objstore.ChunkID, want ...int) {
	c.t.Helper()
	var got []int
	c.with(func() {
		for osd, o := range c.osds {
			if o.chunks[id] != nil {
				got = append(got, osd)
			}
		}
	})
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		c.t.Fatalf("%s: the chunk is on OSDs %v, want %v", when, got, want)
	}
}

func (c *fakeCluster) Map() (m *objstore.Map) {
	c.with(func() { m = c.m })
	return m
}

func (c *fakeCluster) Peer(id int) (p Peer, err error) {
	c.with(func() {
		if p = c.osds[id]; c.osds[id].unreachable {
			p, err = nil, objstore.Unavailable
		}
	})
	return p, err
}

func (c *fakeCluster) Leftovers(_ context.Context, _ uint32, ids []objstore.ChunkID) ([]bool, error) {
	return each(c, ids, func(id objstore.ChunkID) bool { return c.unreferenced[id] }), nil
}

func (c *fakeCluster) WantedChunks(_ context.Context, _ uint32, ids []objstore.ChunkID) ([]bool, error) {
	return each(c, ids, func(id objstore.ChunkID) bool { return !c.unreferenced[id] }), nil
}

func (c *fakeCluster) Unlinked(uint32) (inodes map[objstore.Ino]bool, err error) {
	c.with(func() { inodes = maps.Clone(c.unlinked) })
	return inodes, nil
}

// Purge removes one inode per call, as the OSD does with large files.
func (c *fakeCluster) Purge(_ context.Context, _ uint32, p objstore.Purge) (more bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.purgeErr != nil {
		return false, c.purgeErr
	}
	i := slices.IndexFunc(p.Inos, func(ino objstore.Ino) bool { return c.unlinked[ino] })
	if i >= 0 {
		delete(c.unlinked, p.Inos[i])
	}
	return i >= 0, nil
}

func each[T any](c *fakeCluster, ids []objstore.ChunkID, fn func(objstore.ChunkID) T) (out []T) {
	c.with(func() {
		for _, id := range ids {
			out = append(out, fn(id))
		}
	})
	return out
}

func (o *fakeOSD) Local() Peer { return o }

func (o *fakeOSD) HasChunks(_ context.Context, ids []objstore.ChunkID) ([]bool, error) {
	return each(o.fakeCluster, ids, func(id objstore.ChunkID) bool { return o.chunks[id] != nil }), nil
}

func (o *fakeOSD) HeldShards(_ context.Context, ids []objstore.ChunkID) ([]int, error) {
	return each(o.fakeCluster, ids, func(id objstore.ChunkID) int {
		h, err := ec.ParseHeader(o.chunks[id])
		if err != nil {
			return -1
		}
		return h.Index
	}), nil
}

func (o *fakeOSD) Shard(id objstore.ChunkID) (int, error) {
	held, err := o.HeldShards(o.t.Context(), []objstore.ChunkID{id})
	return held[0], err
}

func (o *fakeOSD) Size(id objstore.ChunkID) (n int64) {
	o.with(func() { n = int64(len(o.chunks[id])) })
	return n
}

func (o *fakeOSD) PutChunk(_ context.Context, id objstore.ChunkID, data []byte) error {
	return o.ReplaceBody(id, data)
}

func (o *fakeOSD) Replace(id objstore.ChunkID, data []byte, _ int) error {
	return o.ReplaceBody(id, data)
}

func (o *fakeOSD) ReplaceBody(id objstore.ChunkID, data []byte) error {
	o.with(func() { o.chunks[id], o.damaged[id] = data, false })
	return nil
}

func (o *fakeOSD) FetchChunk(_ context.Context, id objstore.ChunkID) ([]byte, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.chunks[id] == nil:
		return nil, objstore.NotFound
	case o.damaged[id]:
		return nil, objstore.Corrupt
	}
	return slices.Clone(o.chunks[id]), nil
}

func (o *fakeOSD) EachPooled(_ context.Context, fn func([]objstore.ChunkID) error) error {
	var ids []objstore.ChunkID
	o.with(func() { o.passes, ids = o.passes+1, slices.Collect(maps.Keys(o.chunks)) })
	return fn(ids)
}

func (o *fakeOSD) Drop(ids []objstore.ChunkID) error {
	o.with(func() {
		for _, id := range ids {
			delete(o.chunks, id)
		}
	})
	return nil
}
