package metacache

import (
	"bytes"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// StartPrefetch reports whether the client should prefetch a directory. It does so once while the
// volume stays cached.
func (c *Cache) StartPrefetch(dir objstore.Ino) bool {
	if !c.enabled.Load() || dir.Volume() == objstore.RootVolume {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.markPrefetched(c.volume(dir.Volume()), dir)
}

// folderScan counts the prefetches in a row of directories that have one parent.
type folderScan struct {
	parent objstore.Ino
	count  int
}

// scanStart prefetches in a row show that a program visits all folders, as for IMAP's STATUS or a quota.
const scanStart = 3

// OtherFolders follows StartPrefetch. During a scan, it returns the directory's siblings that have not been prefetched.
func (c *Cache) OtherFolders(dir objstore.Ino) (others []objstore.Ino) {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.leased(dir.Volume())
	if vc == nil {
		return nil
	}
	parent := vc.attrs[dir].Parent
	if parent != vc.scan.parent {
		vc.scan = folderScan{parent: parent}
	}
	vc.scan.count++
	if vc.scan.count < scanStart {
		return nil
	}
	for _, e := range vc.listings[parent].Entries {
		_, done := vc.prefetched[e.Ino]
		if e.Type == objstore.ModeDir && !done && e.Ino.Volume() == dir.Volume() {
			others = append(others, e.Ino)
		}
		if len(others) == prefetch.MaxOthers {
			break
		}
	}
	return others
}

func (c *Cache) markPrefetched(vc *volumeCache, dir objstore.Ino) (first bool) {
	if _, done := vc.prefetched[dir]; done {
		return false
	}
	if vc.prefetched == nil {
		vc.prefetched = map[objstore.Ino]struct{}{}
	}
	vc.prefetched[dir] = struct{}{}
	c.grow(vc, absentCost)
	return true
}

// StoreBundle offers each part of a bundle as the response to a request for that part.
func (c *Cache) StoreBundle(t Ticket, stream *lease.Stream, b prefetch.Bundle) {
	c.StoreAttr(t, stream, b.Attr)
	for _, d := range b.Dirs {
		if len(d.Entries) > 0 || d.Complete {
			c.StoreListing(t, stream, d.Ino, Listing{Entries: d.Entries, Last: d.Complete})
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isCurrent(t, stream) {
		return
	}
	if t.vc.bundled = true; len(b.Key) > 0 {
		t.vc.key = b.Key
	}
	for _, d := range b.Dirs {
		c.markPrefetched(t.vc, d.Ino)
	}
	for _, f := range b.Files {
		rare.Hit(rare.ControlFilePrefetched)
		c.storeExtents(t, stream, f.Ino, SpanOf(f))
	}
}

// WrappedKey returns an extended attribute if it is a volume's key and is cached, or else nil.
func (c *Cache) WrappedKey(ino objstore.Ino, name string) []byte {
	if !ino.IsVolumeRoot() || name != prefetch.KeyAttr {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if vc := c.leased(ino.Volume()); vc != nil {
		return bytes.Clone(vc.key)
	}
	return nil
}

// Bundled reports whether the client has prefetched a part of a volume. Only then can it execute changes there.
func (c *Cache) Bundled(v objstore.VolumeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	vc := c.volumes[v]
	return vc != nil && vc.bundled
}
