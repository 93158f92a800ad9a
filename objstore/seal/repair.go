package seal

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/objstore"
)

// CheckCopy fails with Corrupt unless stored is an intact copy of an encrypted chunk.
// It also drops the chunk's cached header, which may have come from a damaged copy.
func (s *Store) CheckCopy(ctx context.Context, id objstore.ChunkID, stored []byte) error {
	v, err := s.volume(ctx, id.Ino.Volume())
	if err != nil {
		return err
	}
	if _, err := Authenticate(v.key, id, stored); err != nil {
		return fmt.Errorf("chunk %v: %w", id, errors.Join(err, objstore.Corrupt))
	}
	s.heads.remove(id)
	return nil
}

// SetFailedReads replaces a pool's part of the list behind Damaged with the result of a complete check.
func (s *Store) SetFailedReads(pool int, reads []FailedRead) {
	f := &s.failed
	defer f.save()
	f.mu.Lock()
	defer f.mu.Unlock()
	for id := range f.offsets {
		if !id.Resident() && id.Pool() == pool {
			delete(f.offsets, id)
		}
	}
	delete(f.overflow, pool)
	for _, r := range reads {
		f.put(r)
	}
	f.dirty = true
}
