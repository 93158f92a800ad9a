package seal

import (
	"context"
	"errors"

	"pillarbox/objstore"
)

// Bodies keeps bytes of chunks near, as package cachefs has it.
type Bodies interface {
	Get(id objstore.ChunkID, off uint32, p []byte) bool
	Put(id objstore.ChunkID, data []byte)
	Has(id objstore.ChunkID, n uint32) bool
	Room()
	Spare() int64
	// Remove forgets a chunk.
	Remove(id objstore.ChunkID)
}

// Bodies has bodies kept in next: those of encrypted volumes by the Store, which
// are sealed, and through what it returns those of volumes that are known not to be
// encrypted. What comes to that is plain text. Chunks that are local are on this host
// anyway: the Store neither keeps them nor looks for them in next. It is called before
// the first request.
func (s *Store) Bodies(next Bodies, local func(objstore.ChunkID) bool) *PlainBodies {
	s.near, s.local = next, local
	return &PlainBodies{next, s}
}

// PlainBodies keeps those of volumes that are not encrypted, and knows of the others.
type PlainBodies struct {
	next Bodies
	s    *Store
}

// Get implements cachefs.Bodies.
func (b *PlainBodies) Get(id objstore.ChunkID, off uint32, p []byte) bool {
	return !id.Sealed() && b.next.Get(id, off, p)
}

// Put implements cachefs.Bodies. It skips all chunks of encrypted volumes, including
// those that are not converted yet.
func (b *PlainBodies) Put(id objstore.ChunkID, data []byte) {
	if !id.Sealed() && b.s.knownKeyless(id.Ino.Volume()) {
		b.next.Put(id, data)
	}
}

// knownKeyless sends no request, because Put must not block. It relies on prepareCaching, or on a write.
func (s *Store) knownKeyless(vol objstore.VolumeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.vols[vol]
	return v != nil && v.key == nil
}

// prepareCaching precedes the read of an unencrypted chunk, so that knownKeyless can answer afterwards.
func (s *Store) prepareCaching(ctx context.Context, vol objstore.VolumeID) {
	if s.near != nil {
		_, _ = s.volume(ctx, vol) // after a failure, the chunk is only not cached
	}
}

// Has implements cachefs.Bodies. How long a sealed body is does not follow from what it
// stands for; it is kept whole.
func (b *PlainBodies) Has(id objstore.ChunkID, n uint32) bool {
	if id.Sealed() {
		n = 1
	}
	return b.next.Has(id, n)
}

// Room implements cachefs.Bodies.
func (b *PlainBodies) Room() { b.next.Room() }

// Spare implements cachefs.Bodies.
func (b *PlainBodies) Spare() int64 { return b.next.Spare() }

// keep keeps a sealed body near, whose bytes must not be changed any more.
func (s *Store) keep(id objstore.ChunkID, stored []byte) {
	if s.near != nil && !s.local(id) {
		s.near.Put(id, stored)
	}
}

// keepWritten keeps the sealed bodies that a change brought along.
func (s *Store) keepWritten(c objstore.Change) {
	if put, ok := c.(objstore.PutFile); ok {
		c = put.Write()
	}
	w, ok := c.(objstore.Write)
	if !ok {
		return
	}
	for _, e := range w.Extents {
		if e.Kind == objstore.Resident && e.Chunk.Sealed() {
			s.keep(e.Chunk, e.Data)
		}
	}
}

// source reads stored bytes of a sealed chunk.
type source func(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error

// readSealed reads from near, or else from below.
func (s *Store) readSealed(ctx context.Context, key []byte, id objstore.ChunkID, off int, p []byte) error {
	if s.near == nil || s.local(id) || givenKey(ctx, id.Ino.Volume()) != nil {
		return s.openFrom(ctx, s.Base.ReadChunk, key, id, off, p)
	}
	err := s.openFrom(ctx, s.readNear, key, id, off, p)
	if !errors.Is(err, objstore.Corrupt) && !errors.Is(err, objstore.Unsupported) {
		return err
	}
	// What is near may have been damaged already when it came, and be good again below.
	s.near.Remove(id)
	s.heads.remove(id)
	return s.openFrom(ctx, s.Base.ReadChunk, key, id, off, p)
}

// readNear reads stored bytes from near. What is not there is read whole, to be
// kept, once it is known how much that is.
func (s *Store) readNear(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	if s.near.Get(id, off, p) {
		return nil
	}
	h := s.heads.get(id)
	if h == nil {
		return s.Base.ReadChunk(ctx, id, off, p)
	}
	// Others read other parts of it at the same time.
	whole, err, _ := s.fills.Do(id.String(), func() (any, error) {
		b := make([]byte, h.ends[len(h.ends)-1])
		if err := s.Base.ReadChunk(ctx, id, 0, b); err != nil {
			return nil, err
		}
		s.keep(id, b)
		return b, nil
	})
	if errors.Is(err, context.Canceled) && ctx.Err() == nil { // the request belonged to another reader
		return s.readNear(ctx, id, off, p)
	}
	if err != nil {
		return err
	}
	copy(p, whole.([]byte)[off:])
	return nil
}
