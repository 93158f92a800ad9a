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

// Damaged lists the encrypted chunks that were corrupt or missing when they
// were last read, and that a file still uses.
func (s *Store) Damaged(ctx context.Context) []objstore.ChunkID {
	defer s.failed.save()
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

// FailedRead is a place where a read found a chunk corrupt or missing.
type FailedRead struct {
	Chunk  objstore.ChunkID `json:"chunk"`
	Offset uint32           `json:"offset"`

	// Overflow marks an entry that stands for all damage in Chunk's pool that did not fit into the list.
	Overflow bool `json:"overflow,omitempty"`
}

// KeepFailedReads adds the failed reads of an earlier process to those that Damaged reports.
// From now on each change is passed to save. After an error, Damaged calls save again.
func (s *Store) KeepFailedReads(known []FailedRead, save func([]FailedRead) error) {
	f := &s.failed
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range known {
		f.put(r)
	}
	f.saveTo, f.dirty = save, len(f.offsets)+len(f.overflow) != len(known)
}

// ForgetFailedRead removes a chunk that no file uses from those that Damaged reports.
func (s *Store) ForgetFailedRead(id objstore.ChunkID) {
	s.failed.forget(id)
	s.failed.save()
}

// HasUnlistedDamage reports whether a pool had more damage than Damaged can list. Only SetFailedReads clears that.
func (s *Store) HasUnlistedDamage(pool int) bool {
	s.failed.mu.Lock()
	defer s.failed.mu.Unlock()
	_, ok := s.failed.overflow[pool]
	return ok
}

const maxFailedReads = 1000

// failedReads remembers where reads found damage, until the same read succeeds.
type failedReads struct {
	used atomic.Bool // spares healthy stores the lock

	saving sync.Mutex // before mu

	mu       sync.Mutex
	offsets  map[objstore.ChunkID]uint32
	overflow map[int]objstore.ChunkID // by pool: the first chunk that did not fit
	saveTo   func([]FailedRead) error // may be nil
	dirty    bool
}

// note records the outcome of a read. A change is saved before the read returns.
func (f *failedReads) note(id objstore.ChunkID, off uint32, n int, err error) {
	corrupt := errors.Is(err, objstore.Corrupt) && !errors.Is(err, objstore.Unavailable) // a failed disk proves no damage
	if !corrupt && (err != nil || !f.used.Load()) {
		return
	}
	f.mu.Lock()
	at, known := f.offsets[id]
	changed := false
	switch {
	case corrupt && !known:
		changed = f.put(FailedRead{Chunk: id, Offset: off})
	case !corrupt && known && off <= at && int(at-off) < n:
		delete(f.offsets, id)
		changed = true
	}
	f.dirty = f.dirty || changed
	f.mu.Unlock()
	if changed {
		f.save()
	}
}

// put needs mu. It reports whether it has changed anything.
func (f *failedReads) put(r FailedRead) bool {
	if !f.used.Swap(true) {
		f.offsets, f.overflow = map[objstore.ChunkID]uint32{}, map[int]objstore.ChunkID{}
	}
	if !r.Overflow && len(f.offsets) < maxFailedReads {
		f.offsets[r.Chunk] = r.Offset
		return true
	}
	if _, known := f.overflow[r.Chunk.Pool()]; known || r.Chunk.Resident() {
		return false
	}
	f.overflow[r.Chunk.Pool()] = r.Chunk
	return true
}

func (f *failedReads) forget(id objstore.ChunkID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.offsets, id)
	f.dirty = true
}

func (f *failedReads) list() []objstore.ChunkID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.offsets))
}

// save passes the list to saveTo if it has changed.
func (f *failedReads) save() {
	f.saving.Lock()
	defer f.saving.Unlock()
	f.mu.Lock()
	saveTo := f.saveTo
	if !f.dirty || saveTo == nil {
		f.mu.Unlock()
		return
	}
	reads := make([]FailedRead, 0, len(f.offsets))
	for id, off := range f.offsets {
		reads = append(reads, FailedRead{Chunk: id, Offset: off})
	}
	for _, id := range f.overflow {
		reads = append(reads, FailedRead{Chunk: id, Overflow: true})
	}
	f.dirty = false
	f.mu.Unlock()
	if saveTo(reads) != nil {
		f.mu.Lock()
		f.dirty = true
		f.mu.Unlock()
	}
}
