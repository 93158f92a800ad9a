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

// Recheck reads the Damaged chunks from their pools again, and forgets those that are now intact.
func (s *Store) Recheck(ctx context.Context) error {
	defer s.failed.save()
	for _, id := range s.Damaged(ctx) {
		stored, err := ReadStored(func(off uint32, p []byte) error { return s.Base.ReadChunk(ctx, id, off, p) })
		if err == nil {
			err = s.CheckCopy(ctx, id, stored)
		}
		if err == nil {
			s.failed.forget(id)
		} else if !errors.Is(err, objstore.Corrupt) && !objstore.Gone(err) {
			return err
		}
	}
	return nil
}
