// Package filecopy copies a regular file into another account, of the same store or of another one.
package filecopy

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/internal/core/sparse"
	"pillarbox/objstore"
)

// Unnamed stores a copy of src in the account of dir, with its owner, mode, mtime and user
// attributes. The copy is durable and has no name, so nobody sees a partial file. The caller
// links it and then releases the handle. A copy that is released without a name is purged.
func Unnamed(ctx context.Context, from *cachefs.FS, src objstore.Attr, to *cachefs.FS, dir objstore.Ino) (*cachefs.Handle, error) {
	return create(ctx, from, src, to, dir, func(out *cachefs.Handle) error { return copyData(ctx, from, src, out) })
}

// FromMemory is Unnamed within one store, for a caller that has the contents of src.
func FromMemory(ctx context.Context, fs *cachefs.FS, src objstore.Attr, data []byte, dir objstore.Ino) (*cachefs.Handle, error) {
	return create(ctx, fs, src, fs, dir, func(out *cachefs.Handle) error {
		for off := 0; off < len(data); off += objstore.ChunkSize {
			if _, err := out.Write(ctx, data[off:min(len(data), off+objstore.ChunkSize)], uint64(off), cachefs.WriteOptions{}); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
}

func create(ctx context.Context, from *cachefs.FS, src objstore.Attr, to *cachefs.FS, dir objstore.Ino, fill func(*cachefs.Handle) error) (*cachefs.Handle, error) {
	_, out, err := to.Create(ctx, objstore.Create{Parent: dir, Mode: src.Mode, Uid: src.Uid, Gid: src.Gid})
	if err != nil {
		return nil, err
	}
	err = fill(out)
	if err == nil && src.HasXattr {
		err = copyXattrs(ctx, from, src, to, out.Ino())
	}
	if err == nil {
		err = copyAttrs(ctx, src, to, out.Ino())
	}
	if err == nil {
		err = out.Fsync(ctx)
	}
	if err != nil {
		out.Release()
		return nil, err
	}
	return out, nil
}

// copyData leaves out holes.
func copyData(ctx context.Context, fs *cachefs.FS, src objstore.Attr, out *cachefs.Handle) error {
	in, err := fs.Open(ctx, src.Ino)
	if err != nil {
		return err
	}
	defer in.Release()
	return sparse.EachRun(ctx, Opened{in, make([]byte, min(src.Size, objstore.ChunkSize))}, src, func(data []byte, off uint64) error {
		_, err := out.Write(ctx, data, off, cachefs.WriteOptions{})
		return cmp.Or(ctx.Err(), err) // a read of cached data would not notice the end of ctx
	})
}

// Opened implements sparse.Reader for one open file.
type Opened struct {
	File   *cachefs.Handle
	Buffer []byte // each Read fills it again
}

// Read implements sparse.Reader.
func (o Opened) Read(ctx context.Context, _ objstore.Ino, off, length uint64) ([]byte, error) {
	n, err := o.File.Read(ctx, o.Buffer[:min(length, uint64(len(o.Buffer)))], off)
	return o.Buffer[:n], err
}

// NextData implements sparse.Reader.
func (o Opened) NextData(ctx context.Context, _ objstore.Ino, off uint64) (start, length uint64, err error) {
	if start, err = o.File.Seek(ctx, off, false); errors.Is(err, cachefs.ErrNoData) {
		return 0, 0, nil
	} else if err != nil {
		return 0, 0, err
	}
	end, err := o.File.Seek(ctx, start, true)
	return start, end - start, err
}

func copyXattrs(ctx context.Context, from *cachefs.FS, src objstore.Attr, to *cachefs.FS, dst objstore.Ino) error {
	names, err := from.ListXattr(ctx, src.Ino)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, "user.") {
			continue
		}
		value, err := from.GetXattr(ctx, src.Ino, name)
		if err == nil {
			err = to.SetXattr(ctx, objstore.SetXattr{Ino: dst, Name: name, Value: value})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func copyAttrs(ctx context.Context, src objstore.Attr, to *cachefs.FS, dst objstore.Ino) error {
	// A set-group-ID directory gives the copy its own group. Changing only the group would clear set-ID bits.
	_, err := to.SetAttr(ctx, objstore.SetAttr{
		Ino: dst, Set: objstore.SetGid | objstore.SetMode | objstore.SetMtime | objstore.SetSize,
		Gid: src.Gid, Mode: src.Mode &^ objstore.ModeType, Mtime: src.Mtime, Size: src.Size,
	}, false, cachefs.Caller{})
	return err
}
