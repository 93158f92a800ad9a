package cachefs

import (
	"context"
	"fmt"

	"pillarbox/objstore"
)

// ReadDirRange implements objstore.RangeReader. As in ReadDir, the attributes include
// what open files have not committed.
func (fs *FS) ReadDirRange(ctx context.Context, r objstore.DirRange) (page objstore.DirPage, err error) {
	reader, ok := fs.store.(objstore.RangeReader)
	if !ok {
		return page, fmt.Errorf("read a range of directory %v: %w", r.Dir, objstore.Unsupported)
	}
	fs.touch(r.Dir.Volume())
	page.Entries, err = fs.withCurrentAttrs(ctx, func() (_ []objstore.DirEntry, err error) {
		page, err = reader.ReadDirRange(ctx, r)
		return page.Entries, err
	})
	return page, err
}
