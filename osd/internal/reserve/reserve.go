// Package reserve decides which changes may use the reserved space of a full OSD.
package reserve

import (
	"context"

	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/volume"
)

// Admits reports whether c creates or writes a lock, an index or another control file of a mail
// server. Search indexes are too large for the reserve.
func Admits(ctx context.Context, v volume.View, c objstore.Change) (bool, error) {
	if create, ok := c.(objstore.Create); ok {
		return isControlName(create.Name), nil
	}
	if link, ok := c.(objstore.Link); ok {
		return isControlName(link.Name), nil
	}
	write, ok := c.(objstore.Write)
	if !ok || !mutable.IsMarked(ctx) {
		return false, nil
	}
	search, err := volume.IsSearchIndex(v, write.Ino)
	return !search, err
}

func isControlName(name string) bool {
	return quota.Exempt(objstore.Create{Name: name, Mode: objstore.ModeRegular})
}
