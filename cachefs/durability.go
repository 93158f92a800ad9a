package cachefs

import (
	"context"
	"errors"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// In a cluster, an expired lease discards uncommitted changes while the programs that made them
// keep running. A program that then removes the original, as mv does, would lose a file. A new name
// therefore waits for its commit. IMAP servers make two kinds of changes in bulk, which do not wait:
//
//   - A flag change. If it is undone, the message stays in its folder.
//   - A copy, which is a link under a temporary name and a rename of that link. Dovecot syncs the
//     folder before it acknowledges the copy.
//
// A single node has one log, and never discards a change while a later one survives.

// CommitNames applies this rule from now on. A cluster's mount calls it. Other users of an FS sync by themselves.
func (fs *FS) CommitNames() { fs.shared.commitNames.Store(true) }

// makeLevel returns the durability level for creating a directory, symlink or special file.
func (fs *FS) makeLevel() objstore.Promise {
	if fs.shared.commitNames.Load() {
		return objstore.Committed
	}
	return fs.promise()
}

// linkLevel returns the durability level of a link.
func (fs *FS) linkLevel(ctx context.Context, c objstore.Link) (objstore.Promise, error) {
	level, err := fs.linkPromise(ctx, c.Ino)
	if err != nil || level == objstore.Committed || !fs.shared.commitNames.Load() {
		return level, err
	}
	if temporary, err := isTemporary(ctx, fs, c.Parent, c.Name); !temporary {
		return objstore.Committed, err
	}
	return level, nil
}

// renameLevel returns the durability level of a rename.
func (fs *FS) renameLevel(ctx context.Context, c objstore.Rename) (objstore.Promise, error) {
	if !fs.shared.commitNames.Load() {
		return fs.promise(), nil
	}
	bulk, err := changesFlags(ctx, fs, c)
	if !bulk && err == nil {
		bulk, err = completesCopy(ctx, fs, c)
	}
	if bulk {
		return fs.promise(), nil
	}
	return objstore.Committed, ignoreGone(err)
}

// changesFlags reports whether a rename leaves a Maildir message in its folder.
func changesFlags(ctx context.Context, fs *FS, c objstore.Rename) (bool, error) {
	if !strings.HasPrefix(c.NewName, maildir.UniqueName(c.OldName)+":2,") {
		return false, nil
	}
	if c.OldParent == c.NewParent {
		return true, nil
	}
	from, err := sibling(ctx, fs, c.NewParent, "new")
	return from == c.OldParent, err
}

// completesCopy reports whether a rename takes the temporary name of a file that has another one.
func completesCopy(ctx context.Context, fs *FS, c objstore.Rename) (bool, error) {
	source, err := fs.store.Lookup(ctx, c.OldParent, c.OldName)
	if err != nil || source.IsDir() || source.Nlink < 2 {
		return false, err
	}
	return isTemporary(ctx, fs, c.OldParent, c.OldName)
}

// isTemporary reports whether Maildir or dbox uses a name for an unfinished message.
func isTemporary(ctx context.Context, fs *FS, dir objstore.Ino, name string) (bool, error) {
	if strings.HasPrefix(name, ".temp.") {
		return true, nil
	}
	tmp, err := sibling(ctx, fs, dir, "tmp")
	return tmp == dir, err
}

// NameAmong returns the name of a directory within an account if it is one of these, or else "".
func (fs *FS) NameAmong(ctx context.Context, dir objstore.Ino, names ...string) (string, error) {
	for _, name := range names {
		switch found, err := sibling(ctx, fs, dir, name); {
		case err != nil:
			return "", err
		case found == dir:
			return name, nil
		}
	}
	return "", nil
}

// sibling looks up a name in a directory's parent, within its account. It returns 0 for an absent name.
func sibling(ctx context.Context, fs *FS, dir objstore.Ino, name string) (objstore.Ino, error) {
	if dir.IsVolumeRoot() {
		return 0, nil
	}
	attr, err := fs.store.GetAttr(ctx, dir)
	if err != nil {
		return 0, err
	}
	found, err := fs.store.Lookup(ctx, attr.Parent, name)
	if errors.Is(err, objstore.NotFound) {
		return 0, nil
	}
	return found.Ino, err
}

// ignoreGone leaves it to the change to report a missing file.
func ignoreGone(err error) error {
	if objstore.Gone(err) {
		return nil
	}
	return err
}
