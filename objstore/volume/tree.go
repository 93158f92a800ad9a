package volume

import (
	"context"

	"pillarbox/objstore"
)

// Tree is the objstore.Tree of a View.
type Tree struct{ View View }

// GetAttr implements objstore.Tree.
func (t Tree) GetAttr(_ context.Context, ino objstore.Ino) (objstore.Attr, error) {
	return GetAttr(t.View, ino)
}

// ReadDir implements objstore.Tree.
func (t Tree) ReadDir(_ context.Context, dir objstore.Ino, after uint64, limit int, attrs bool) ([]objstore.DirEntry, error) {
	return ReadDir(t.View, dir, after, limit, attrs)
}
