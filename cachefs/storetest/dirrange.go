package storetest

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// ReadDirRange implements objstore.RangeReader.
func (s *Store) ReadDirRange(_ context.Context, r objstore.DirRange) (objstore.DirPage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts["ReadDirRange"]++
	return volume.ReadDirRange(&s.view, r)
}
