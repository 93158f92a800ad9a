package rescue

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/internal/core/filecopy"
	"pillarbox/objstore"
)

// destination implements mailmerge.Destination without a mount.
type destination struct{ fs *cachefs.FS }

func (destination) Root() string { return "/" }

func (d destination) lookup(ctx context.Context, file string) (a objstore.Attr, err error) {
	a, err = d.fs.GetAttr(ctx, rootDir)
	for name := range strings.SplitSeq(file, "/") {
		if err == nil && name != "" {
			a, err = d.fs.Lookup(ctx, a.Ino, name)
		}
	}
	return a, err
}

func (d destination) Stat(ctx context.Context, file string) (*objstore.Attr, error) {
	a, err := d.lookup(ctx, file)
	if objstore.Gone(err) {
		return nil, nil
	}
	return &a, err
}

func (d destination) Read(ctx context.Context, file string, limit int64) (string, error) {
	a, err := d.Stat(ctx, file)
	if err != nil || a == nil {
		return "", err
	}
	return readText(ctx, d.fs, *a, limit)
}

// readText returns up to limit bytes of a file. Anything but a regular file counts as damaged.
func readText(ctx context.Context, fs *cachefs.FS, a objstore.Attr, limit int64) (string, error) {
	if a.Mode&objstore.ModeType != objstore.ModeRegular {
		return "", fmt.Errorf("%w: not a regular file: %w", filecopy.ErrDamaged, objstore.Corrupt)
	}
	var text []byte
	a.Size = min(a.Size, uint64(limit))
	if err := filecopy.Read(ctx, fs, a, func(data []byte, _ uint64) error { text = append(text, data...); return nil }); err != nil {
		return "", err
	}
	return string(text), nil
}

// Append skips a damaged file, which the mail server has to create again in any case.
func (d destination) Append(ctx context.Context, file string, limit int64, more func(string) string) error {
	a, err := d.Stat(ctx, file)
	if err != nil || a == nil {
		return err
	}
	old, err := readText(ctx, d.fs, *a, limit)
	if errors.Is(err, filecopy.ErrDamaged) {
		return nil
	} else if err != nil {
		return err
	}
	return d.extend(ctx, *a, more(old))
}

func (d destination) extend(ctx context.Context, file objstore.Attr, text string) error {
	h, err := d.fs.Open(ctx, file.Ino)
	if err != nil {
		return err
	}
	defer h.Release()
	_, err = h.Write(ctx, []byte(text), file.Size, cachefs.WriteOptions{Append: true})
	return errors.Join(err, h.Fsync(ctx))
}

func (d destination) Replace(ctx context.Context, file, temporary, text string, like objstore.Attr) error {
	dir, err := d.lookup(ctx, path.Dir(file))
	if err != nil {
		return err
	}
	losses := d.fs.OpenDir(dir.Ino)
	if err := d.fs.Remove(ctx, objstore.Remove{Parent: dir.Ino, Name: temporary}); err != nil && !objstore.Gone(err) {
		return err
	}
	a, err := d.fs.Make(ctx, creation(dir.Ino, temporary, like))
	if err != nil {
		return err
	}
	if err := d.extend(ctx, a, text); err != nil {
		return err
	}
	if _, err := d.fs.SetAttr(ctx, objstore.SetAttr{Ino: a.Ino, Set: objstore.SetMtime, Mtime: like.Mtime}, false, cachefs.Caller{}); err != nil {
		return err
	}
	if err := d.fs.Rename(ctx, objstore.Rename{OldParent: dir.Ino, OldName: temporary, NewParent: dir.Ino, NewName: path.Base(file)}); err != nil {
		return err
	}
	return d.fs.SyncDir(ctx, dir.Ino, losses)
}
