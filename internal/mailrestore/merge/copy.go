package merge

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// copyFile returns a file to its own path. The caller syncs the directory. The error is unix.EEXIST itself if the name is taken.
func (m *Mount) copyFile(ctx context.Context, f *File) error {
	err := f.Offer().CopyTo(ctx, m.Store, f.Dir.Path)
	if errors.Is(err, fs.ErrExist) {
		return unix.EEXIST
	}
	return err
}

// CopyMissing returns some files to their own paths, unless those are taken.
func (m *Mount) CopyMissing(ctx context.Context, files ...*File) error {
	for _, f := range files {
		if err := m.copyFile(ctx, f); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("restore %q: %w", f.Path(), err)
		}
	}
	return nil
}

// writeMark creates a file that only root can read.
func (m *Mount) writeMark(ctx context.Context, dir, name, text string, mtime int64) error {
	return mailmerge.TextFile(name, text, objstore.Attr{Mode: 0o600, Mtime: mtime}).CopyTo(ctx, m.Store, dir)
}
