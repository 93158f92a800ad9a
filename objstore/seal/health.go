package seal

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"pillarbox/objstore"
)

// LacksKeyFile reports whether the store is known to be encrypted although this
// host has no key file. It reads only the root directory's attributes. Stores
// that do not record their master key there are recognised after Fits, or after
// the first access to an encrypted account.
func (s *Store) LacksKeyFile(ctx context.Context) (bool, error) {
	if s.path != "" || s.metEncrypted.Load() {
		return s.path == "", nil
	}
	root := objstore.VolumeRoot(objstore.RootVolume)
	for _, name := range []string{KeyAttr, MasterAttr} {
		if value, err := s.xattr(ctx, root, name); err != nil || value != nil {
			return err == nil, err
		}
	}
	return s.policy(ctx, root)
}

// Damaged lists the encrypted chunks that were corrupt or missing when this
// process last read them, and that a file still uses.
func (s *Store) Damaged(ctx context.Context) []objstore.ChunkID {
	return slices.DeleteFunc(s.failed.list(), func(id objstore.ChunkID) bool {
		if _, _, pack := id.Pack(); pack {
			return false // other files than id.Ino use it
		}
		extents, err := s.Extents(ctx, id.Ino, 0, math.MaxInt64)
		unused := objstore.Gone(err) || err == nil && !slices.ContainsFunc(extents, func(e objstore.Extent) bool { return e.Chunk == id })
		if unused {
			s.failed.forget(id)
		}
		return unused
	})
}

const maxFailedReads = 100

// failedReads remembers where reads found damage, until the same read succeeds.
type failedReads struct {
	used atomic.Bool // spares healthy stores the lock

	mu      sync.Mutex
	offsets map[objstore.ChunkID]uint32
}

func (f *failedReads) note(id objstore.ChunkID, off uint32, n int, err error) {
	corrupt := errors.Is(err, objstore.Corrupt)
	if !corrupt && (err != nil || !f.used.Load()) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch at, known := f.offsets[id]; {
	case corrupt && len(f.offsets) < maxFailedReads:
		if !f.used.Swap(true) {
			f.offsets = map[objstore.ChunkID]uint32{}
		}
		f.offsets[id] = off
	case !corrupt && known && off <= at && int(at-off) < n:
		delete(f.offsets, id)
	}
}

func (f *failedReads) forget(id objstore.ChunkID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.offsets, id)
}

func (f *failedReads) list() []objstore.ChunkID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.offsets))
}
