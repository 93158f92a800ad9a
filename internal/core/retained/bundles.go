package retained

import (
	"fmt"
	"slices"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// minBundleBytes keeps the many small accounts of a host from displacing the large ones.
const minBundleBytes = 4 << 10

// BundleOffer is the client's side of one request for a bundle.
type BundleOffer struct {
	IDs []objstore.ChunkID // for the request

	cache  *Cache
	key    key
	bodies []prefetch.Body
}

// OfferBundle lists the bodies of an inode's previous bundle. A nil Cache offers and retains nothing.
func (c *Cache) OfferBundle(ino objstore.Ino) BundleOffer {
	o := BundleOffer{cache: c, key: key{bundleKind, objstore.ChunkID{Ino: ino}}}
	if c == nil {
		return o
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if it := c.find(o.key); it != nil {
		o.bodies = it.bodies
	}
	for _, b := range o.bodies {
		o.IDs = append(o.IDs, b.ID)
	}
	return o
}

// OmitBodies is the leader's side of a BundleOffer. It empties the offered bodies in a bundle's
// files. No stored body is empty.
func OmitBodies(files []prefetch.File, offered []objstore.ChunkID) {
	for _, f := range files {
		for i, b := range f.Bodies {
			if slices.Contains(offered, b.ID) {
				f.Bodies[i].Data = nil
			}
		}
	}
}

// Complete puts the omitted bodies back, and retains the bodies without copying their data.
// An error means that the response is malformed.
func (o BundleOffer) Complete(files []prefetch.File) error {
	if o.cache == nil {
		return nil
	}
	var bodies []prefetch.Body
	for _, f := range files {
		for i, b := range f.Bodies {
			if len(b.Data) == 0 {
				at := slices.Index(o.IDs, b.ID)
				if at < 0 {
					return fmt.Errorf("body %v is omitted, but was not offered", b.ID)
				}
				rare.Hit(rare.BundleRetained)
				f.Bodies[i] = o.bodies[at]
			}
			if isUnique(b.ID) {
				bodies = append(bodies, f.Bodies[i])
			}
		}
	}
	if len(o.IDs) > 0 || bodiesSize(bodies) >= minBundleBytes {
		o.cache.storeBodies(o.key, bodies)
	}
	return nil
}

func (c *Cache) storeBodies(k key, bodies []prefetch.Body) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(k, func(it *item) int {
		before := bodiesSize(it.bodies)
		it.bodies = bodies
		return bodiesSize(bodies) - before
	})
}

func bodiesSize(bodies []prefetch.Body) (n int) {
	for _, b := range bodies {
		n += pieceCost + cap(b.Data)
	}
	return n
}
