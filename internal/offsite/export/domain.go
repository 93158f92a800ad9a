package export

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/cachefs"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/seal"
)

// Domain creates an empty directory above the accounts of a mount, with the attributes, quota and
// encryption policy of another.
func Domain(ctx context.Context, from *cachefs.FS, ino objstore.Ino, dir string) error {
	ctx = context.WithoutCancel(ctx) // a repeated restore would not complete the directory
	a, err := from.GetAttr(ctx, ino)
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		return err
	}
	policy, err := from.GetXattr(ctx, ino, seal.PolicyAttr)
	if err == nil {
		err = os.NewSyscallError("set the encryption policy", unix.Lsetxattr(dir, seal.PolicyAttr, policy, unix.XATTR_CREATE))
	} else if errors.Is(err, objstore.NoAttr) {
		err = nil
	}
	if err = errors.Join(err, newExporter(from, dir).setAttrs(ctx, a, dir), copyQuota(ctx, from, ino, dir)); err != nil {
		return errors.Join(err, os.Remove(dir))
	}
	return durable.SyncDir(filepath.Dir(dir))
}

// File copies one file or link to a path that does not exist.
func File(ctx context.Context, from *cachefs.FS, ino objstore.Ino, path string) (*Report, error) {
	e := newExporter(from, path)
	a, err := from.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	if partial := partialPath(path); partial != path {
		_ = os.Remove(partial) // only an interruption leaves one
	}
	return &e.Report, e.copyInto(ctx, filepath.Dir(path), []*item{{attr: a, path: path}})
}
