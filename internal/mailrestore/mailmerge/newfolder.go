package mailmerge

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// Create makes a new folder unless it exists, and the directories between it and an existing one.
// Inbox means that it is the top of its Maildir, even if its name begins with a dot.
// It creates cur last, because Dovecot then takes the folder to be complete.
func (f *Folder) Create(ctx context.Context, inbox bool) error {
	cur, err := f.to.Stat(ctx, f.file("cur"))
	if err != nil {
		return err
	}
	dir, err := MakeDirs(ctx, f.to, f.path)
	if err == nil && cur == nil && !inbox && strings.HasPrefix(path.Base(f.path), ".") { // Maildir++
		err = ignoring(fs.ErrExist, TextFile(maildir.FolderMarkerFile, "", FileAttrIn(dir)).CopyTo(ctx, f.to, f.path))
	}
	for _, part := range maildir.Parts {
		if err == nil {
			err = Mkdir(ctx, f.to, f.file(part), dir)
		}
	}
	return err
}

// MakeDirs creates a directory and the missing ones above it, each with the owner and mode of its parent.
func MakeDirs(ctx context.Context, to Target, dir string) (objstore.Attr, error) {
	a, err := to.Stat(ctx, dir)
	if err != nil {
		return objstore.Attr{}, err
	}
	// An interrupted Mkdir may have left a directory to root, and another call completes it.
	if a != nil && (a.Uid != 0 || a.Ino.IsVolumeRoot() || dir == to.Root()) {
		return *a, nil
	}
	parent, err := MakeDirs(ctx, to, path.Dir(dir))
	if err == nil {
		err = Mkdir(ctx, to, dir, parent)
	}
	if err == nil {
		a, err = to.Stat(ctx, dir)
	}
	if err != nil || a == nil {
		return objstore.Attr{}, cmp.Or(err, fmt.Errorf("create %q: %w", dir, fs.ErrNotExist))
	}
	return *a, nil
}
