package seal

import (
	"context"
	"errors"
	"sync"

	"pillarbox/objstore"
)

// keptFrames is how many frames of packs are kept, 2 MiB: one for each of that many mailboxes being read.
const keptFrames = 32

// opened remembers frames of packs, opened. Some ten messages share one, and are mostly read one after the other: each would
// have all of it read and decrypted again.
type opened struct {
	mu   sync.Mutex
	kept [keptFrames]frame
	next int // to be replaced
}

type frame struct {
	id    objstore.ChunkID
	index int
	plain []byte // never changed
}

func (f *opened) get(id objstore.ChunkID, index int) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.kept {
		if k := &f.kept[i]; k.plain != nil && k.index == index && k.id == id {
			return k.plain
		}
	}
	return nil
}

func (f *opened) put(id objstore.ChunkID, index int, plain []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.kept[f.next] = frame{id, index, plain}
	f.next = (f.next + 1) % keptFrames
}

// isPackedMessage reports whether a read covers a small part of a pack.
func isPackedMessage(id objstore.ChunkID, off uint32, p []byte) bool {
	_, size, pack := id.Pack()
	return pack && len(p) < frameSize && int(off)+len(p) <= size
}

// readPlain reads from a chunk of a volume that is not encrypted.
func (s *Store) readPlain(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	if !isPackedMessage(id, off, p) {
		return s.Base.ReadChunk(ctx, id, off, p)
	}
	err := s.readPack(id, int(off), p, func(off int, frame []byte) error { return s.Base.ReadChunk(ctx, id, uint32(off), frame) })
	if errors.Is(err, objstore.Invalid) { // an earlier release has restored the pack without its unused end
		return s.Base.ReadChunk(ctx, id, off, p)
	}
	return err
}

// readPack reads a small part of a pack. It calls read for the frames that are not cached.
func (s *Store) readPack(id objstore.ChunkID, off int, p []byte, read func(off int, frame []byte) error) error {
	_, size, _ := id.Pack()
	for len(p) > 0 {
		i := off / frameSize
		plain := s.opened.get(id, i)
		if plain == nil {
			plain = make([]byte, min(frameSize, size-i*frameSize))
			if err := read(i*frameSize, plain); err != nil {
				return err
			}
			s.opened.put(id, i, plain)
		}
		n := copy(p, plain[off-i*frameSize:])
		p, off = p[n:], off+n
	}
	return nil
}
