package seal

import (
	"context"
	"fmt"

	"pillarbox/objstore"
)

// ReadDirRange implements objstore.RangeReader. Names and attributes are not encrypted.
func (s *Store) ReadDirRange(ctx context.Context, r objstore.DirRange) (objstore.DirPage, error) {
	reader, ok := s.Base.(objstore.RangeReader)
	if !ok {
		return objstore.DirPage{}, fmt.Errorf("read a range of directory %v: %w", r.Dir, objstore.Unsupported)
	}
	return reader.ReadDirRange(ctx, r)
}
