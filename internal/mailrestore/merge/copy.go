package merge

import (
	"context"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// CopyFile gives a copy of a file a name. The caller syncs the directory. The error is unix.EEXIST itself if the name is taken.
func (m *Mount) CopyFile(ctx context.Context, f *File, dir, name string) error {
	copied := f.Offer()
	copied.Name = name
	err := m.Store.Change(ctx, dir, func(d mailmerge.Dir) error { return copied.CopyInto(ctx, d) })
	if errors.Is(err, fs.ErrExist) {
		return unix.EEXIST
	}
	return err
}

// writeMark creates a file that only root can read.
func (m *Mount) writeMark(ctx context.Context, dir, name, text string, mtime int64) error {
	return m.Store.Change(ctx, dir, func(d mailmerge.Dir) error {
		return mailmerge.WriteFile(ctx, d, name, text, objstore.Attr{Mode: 0o600, Mtime: mtime})
	})
}
