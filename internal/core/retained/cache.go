package retained

import (
	"container/list"
	"context"
	"sync"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

// Bytes of memory, besides names and file data.
const (
	volumeCost = 600
	itemCost   = 250
	entryCost  = 48
	attrCost   = 96
	pieceCost  = 64 // also of a body in a bundle
)

// Cache holds retained data, and evicts the least recently used. The zero value has the limit 0.
// Any goroutine may call it.
type Cache struct {
	mu          sync.Mutex // a leaf
	size, limit int64
	volumes     map[objstore.VolumeID]map[key]*item
	order       list.List // of *item, the most recently used last
}

type kind uint8

const (
	listingKind kind = iota
	chunkKind
	bundleKind
)

// key identifies an item. A listing or a bundle sets only the inode of the ID.
type key struct {
	kind kind
	id   objstore.ChunkID
}

// item uses the one list that belongs to its kind.
type item struct {
	key   key
	size  int64
	place *list.Element

	entries []objstore.DirEntry // by cookie, possibly with gaps; their attributes are immutable
	pieces  []piece             // by offset
	bodies  []prefetch.Body     // immutable
}

type contextKey struct{}

// With lets the requests under a context make offers from a cache, which may be nil.
func With(ctx context.Context, c *Cache) context.Context {
	if c == nil {
		return ctx
	}
	return context.WithValue(ctx, contextKey{}, c)
}

// From returns the cache of a context, or nil.
func From(ctx context.Context) *Cache {
	c, _ := ctx.Value(contextKey{}).(*Cache)
	return c
}

// SetLimit bounds the memory, and returns how many bytes remain in use.
func (c *Cache) SetLimit(bytes int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = max(bytes, 0)
	c.evict()
	return c.size
}

// Size returns the bytes of memory in use.
func (c *Cache) Size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// Drop removes the volumes that in selects. It calls in under the mutex.
func (c *Cache) Drop(in func(objstore.VolumeID) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for v, items := range c.volumes {
		if !in(v) {
			continue
		}
		for _, it := range items {
			c.remove(it)
		}
	}
}

// The remaining methods need the mutex.

// find returns an item and marks it as used, or returns nil.
func (c *Cache) find(k key) *item {
	it := c.volumes[k.id.Ino.Volume()][k]
	if it != nil {
		c.order.MoveToBack(it.place)
	}
	return it
}

// update calls edit with an item, which it creates if necessary. Edit returns the growth in bytes.
func (c *Cache) update(k key, edit func(*item) int) {
	it := c.find(k)
	if it == nil {
		it = c.add(k)
	}
	growth := int64(edit(it))
	it.size += growth
	c.size += growth
	c.evict()
}

func (c *Cache) add(k key) *item {
	if c.volumes == nil {
		c.volumes = map[objstore.VolumeID]map[key]*item{}
	}
	v := k.id.Ino.Volume()
	if c.volumes[v] == nil {
		c.volumes[v] = map[key]*item{}
		c.size += volumeCost
	}
	it := &item{key: k, size: itemCost}
	it.place, c.volumes[v][k] = c.order.PushBack(it), it
	c.size += it.size
	return it
}

func (c *Cache) remove(it *item) {
	c.order.Remove(it.place)
	c.size -= it.size
	v := it.key.id.Ino.Volume()
	delete(c.volumes[v], it.key)
	if len(c.volumes[v]) == 0 {
		delete(c.volumes, v)
		c.size -= volumeCost
	}
}

func (c *Cache) evict() {
	for c.size > c.limit {
		oldest, _ := c.order.Front().Value.(*item)
		c.remove(oldest)
	}
}
