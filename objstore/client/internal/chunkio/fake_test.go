package chunkio

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

const (
	testTimeout = 30 * time.Second
	testSlow    = 2 * time.Second
	testHedge   = 10 * time.Millisecond
)

var (
	replicated = objstore.Pool{Size: 3, MinSize: 2}
	coded      = objstore.Pool{Size: 6, MinSize: 5, Coding: &objstore.Coding{K: 4, M: 2}}
	testID     = objstore.ChunkID{Ino: 77, Version: objstore.PooledVersion(1, 7, 1)}
)

// fakeCluster surrounds a Store with OSDs in memory.
type fakeCluster struct {
	t     *testing.T
	store *Store
	view  atomic.Pointer[routing.View]
	osds  []*fakeOSD

	freed       bool // no file references any chunk
	frozen      bool // slow OSDs do not respond to probes either
	unreachable bool // all OSDs
}

func testMap(osds int, data objstore.Pool) *objstore.Map {
	m := &objstore.Map{FSID: "test", Epoch: 1, Format: 1}
	for id := range osds {
		m.OSDs = append(m.OSDs, objstore.OSDInfo{ID: id, Addr: fmt.Sprint("osd", id), Host: fmt.Sprint("h", id), Weight: 1, Up: true, In: true})
	}
	data.ID, data.Name, data.Kind, data.PGs, data.ChunkSize, data.FailureDomain = 1, "data", objstore.DataPool, 16, objstore.ChunkSize, "osd"
	m.Pools = []objstore.Pool{{Name: "meta", Kind: objstore.MetaPool, Size: 1, MinSize: 1, PGs: 1, FailureDomain: "osd"}, data}
	return m
}

func newFakeCluster(t *testing.T, osds int, data objstore.Pool) *fakeCluster {
	c := &fakeCluster{t: t}
	c.view.Store(routing.NewView(testMap(osds, data), nil))
	for range osds {
		c.osds = append(c.osds, &fakeOSD{chunks: map[objstore.ChunkID][]byte{}})
	}
	var senders sync.WaitGroup
	t.Cleanup(senders.Wait)
	c.store = New(t.Context(), Config{
		Cluster: c, Files: c, Log: slog.New(slog.DiscardHandler), Timeout: testTimeout, Slow: testSlow, Hedge: testHedge,
		WithTimeout: func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, testTimeout)
		},
		Go: func(fn func()) bool { senders.Go(fn); return true },
	})
	return c
}

func (c *fakeCluster) View() *routing.View { return c.view.Load() }

func (c *fakeCluster) Call(ctx context.Context, id int, op func(context.Context, OSD) error) error {
	return op(ctx, c.osds[id])
}

func (c *fakeCluster) Responds(_ context.Context, _ int, within time.Duration) bool {
	if c.frozen {
		time.Sleep(within)
	}
	return !c.frozen
}

func (c *fakeCluster) Unreachable(osds []int) int {
	if c.unreachable {
		return len(osds)
	}
	return 0
}

func (c *fakeCluster) References(context.Context, objstore.ChunkID) (bool, error) {
	return !c.freed, nil
}

func (c *fakeCluster) changeMap(change func(*objstore.Map)) {
	old := c.View()
	m := old.Clone()
	m.Epoch++
	change(m)
	c.view.Store(routing.NewView(m, old))
	old.Supersede()
}

// placement returns the IDs of the test chunk's OSDs.
func (c *fakeCluster) placement() []int {
	return osdsOf(targetsOf(c.View().Map, c.View().Data(), testID))
}

func (c *fakeCluster) put(data []byte) error {
	return c.store.Put(c.t.Context(), c.View().Map, testID, data)
}

// read reads a range of the test chunk, and compares it with that range of data.
func (c *fakeCluster) read(data []byte, off, n int) error {
	c.t.Helper()
	p := make([]byte, n)
	err := c.store.Read(c.t.Context(), c.View().Map, testID, uint32(off), p)
	if err == nil && !bytes.Equal(p, data[off:off+n]) {
		c.t.Fatalf("wrong data in %d bytes at %d", n, off)
	}
	return err
}

// copies counts the OSDs that have the test chunk.
func (c *fakeCluster) copies() (n int) {
	for _, o := range c.osds {
		o.mu.Lock()
		if o.chunks[testID] != nil {
			n++
		}
		o.mu.Unlock()
	}
	return n
}

// fakeOSD delays each request, and then fails it if err is set.
type fakeOSD struct {
	mu       sync.Mutex
	delay    time.Duration
	err      error
	chunks   map[objstore.ChunkID][]byte
	listSize int // of the last block list
	served   int // bytes of all reads
}

func (o *fakeOSD) set(delay time.Duration, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.delay, o.err = delay, err
}

// serve runs fn under mu.
func (o *fakeOSD) serve(ctx context.Context, fn func() error) error {
	o.mu.Lock()
	delay, err := o.delay, o.err
	o.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return fn()
}

func (o *fakeOSD) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	return o.serve(ctx, func() error { o.chunks[id] = bytes.Clone(data); return nil })
}

func (o *fakeOSD) PutBlocks(ctx context.Context, _ objstore.ChunkID, list []byte) error {
	return o.serve(ctx, func() error { o.listSize = len(list); return nil })
}

func (o *fakeOSD) ReadChunk(ctx context.Context, _ uint32, id objstore.ChunkID, off uint32, p []byte) error {
	return o.serve(ctx, func() error {
		if o.chunks[id] == nil {
			return objstore.NotFound
		}
		o.served += copy(p, o.chunks[id][off:])
		return nil
	})
}

func randomData(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// expect checks the error and the duration of op.
func expect(t *testing.T, want error, duration time.Duration, op func() error) {
	t.Helper()
	began := time.Now()
	if err := op(); !errors.Is(err, want) || time.Since(began) != duration {
		t.Fatalf("got %v after %v, want %v after %v", err, time.Since(began), want, duration)
	}
}
