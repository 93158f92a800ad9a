package cachefs

import (
	"context"

	"pillarbox/objstore"
)

// canOvertake reports whether a change of names need not wait for a file's data. That is so for
// a large message that is still being delivered: nobody reads it before its own rename or link,
// and its upload may wait for a provider.
func (fs *FS) canOvertake(ctx context.Context, c objstore.Change, f *file) bool {
	f.mu.Lock()
	large := f.size > objstore.ResidentMax
	f.mu.Unlock()
	if !large || !f.incoming.Load() {
		return false
	}
	r, isRename := c.(objstore.Rename)
	if !isRename || r.Exchange {
		return !mayName(c, f.ino)
	}
	source, err := fs.store.Lookup(ctx, r.OldParent, r.OldName)
	return err == nil && source.Ino != f.ino && !source.IsDir()
}
