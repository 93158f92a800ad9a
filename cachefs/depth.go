package cachefs

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/objstore"
)

// MaxDepth is how many levels of directories an account can have. Checks and restores
// walk up from each directory, so their cost grows with the square of the depth.
const MaxDepth = 1000

var errTooDeep = fmt.Errorf("directories nest at most %d deep: %w", MaxDepth, objstore.NameTooLong)

// depthLimit refuses the changes that would pass MaxDepth.
type depthLimit struct{ fs *FS }

// depthOf counts the levels from the top of a directory's volume. It stops above MaxDepth.
func (l depthLimit) depthOf(ctx context.Context, dir objstore.Ino) (depth int, _ error) {
	for ; !dir.IsVolumeRoot() && depth <= MaxDepth; depth++ {
		a, err := l.fs.store.GetAttr(ctx, dir)
		if err != nil {
			return 0, err
		}
		dir = a.Parent
	}
	return depth, nil
}

// checkNew leaves other errors to the change itself, as does checkMoved.
func (l depthLimit) checkNew(ctx context.Context, c objstore.Create) error {
	if c.Mode&objstore.ModeType != objstore.ModeDir {
		return nil
	}
	depth, err := l.depthOf(ctx, c.Parent)
	if err == nil && depth >= MaxDepth {
		return errTooDeep
	}
	return outage(err)
}

func (l depthLimit) checkRename(ctx context.Context, c objstore.Rename) error {
	err := l.checkMoved(ctx, c.OldParent, c.OldName, c.NewParent)
	if err == nil && c.Exchange {
		err = l.checkMoved(ctx, c.NewParent, c.NewName, c.OldParent)
	}
	return err
}

// checkMoved refuses to move a directory so far down that its tree would pass the limit.
func (l depthLimit) checkMoved(ctx context.Context, from objstore.Ino, name string, to objstore.Ino) error {
	if from == to || to.IsVolumeRoot() {
		return nil
	}
	// Mail moves out of directories that have only files. A lookup would read the database on a single node.
	if parent, err := l.fs.store.GetAttr(ctx, from); err != nil || !hasSubdirs(parent) {
		return outage(err)
	}
	moved, err := l.fs.store.Lookup(ctx, from, name)
	if err != nil || !moved.IsDir() {
		return outage(err)
	}
	was, err := l.depthOf(ctx, from)
	if err != nil {
		return outage(err)
	}
	depth, err := l.depthOf(ctx, to)
	if err != nil || depth <= was {
		return outage(err)
	}
	return l.checkHeight(ctx, moved, MaxDepth-depth)
}

// checkHeight fails if a tree has more levels than room. It lists only directories with subdirectories.
func (l depthLimit) checkHeight(ctx context.Context, dir objstore.Attr, room int) error {
	if room <= 0 {
		return errTooDeep
	} else if !hasSubdirs(dir) || dir.Ino.IsVolumeRoot() {
		return nil
	}
	for e, err := range objstore.Entries(ctx, l.fs, dir.Ino) {
		if err == nil && e.Type == objstore.ModeDir && !e.Ino.IsVolumeRoot() {
			var sub objstore.Attr
			if sub, err = l.fs.store.GetAttr(ctx, e.Ino); err == nil {
				err = l.checkHeight(ctx, sub, room-1)
			}
		}
		if errors.Is(err, errTooDeep) || outage(err) != nil {
			return err
		}
	}
	return nil
}

func hasSubdirs(dir objstore.Attr) bool { return dir.Nlink > 2 }

// outage returns err only if the store is unavailable, so that a call does not wait for it twice.
func outage(err error) error {
	if errors.Is(err, objstore.Unavailable) {
		return err
	}
	return nil
}
