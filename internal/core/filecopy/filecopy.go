// Package filecopy copies a regular file into another account, of the same store or of another one.
package filecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// ErrDamaged marks the failure of a file that nobody can read any more.
var ErrDamaged = errors.New("it is damaged")

// Unnamed stores a copy of src in the account of dir, with its owner, mode, mtime and user
// attributes. The copy is durable and has no name, so nobody sees a partial file. The caller
// links it and then releases the handle. A copy that is released without a name is purged.
func Unnamed(ctx context.Context, from *cachefs.FS, src objstore.Attr, to *cachefs.FS, dir objstore.Ino) (*cachefs.Handle, error) {
	_, out, err := to.Create(ctx, objstore.Create{Parent: dir, Mode: src.Mode, Uid: src.Uid, Gid: src.Gid})
	if err != nil {
		return nil, err
	}
	err = Read(ctx, from, src, func(data []byte, off uint64) error {
		_, err := out.Write(ctx, data, off, cachefs.WriteOptions{})
		return err
	})
	if err == nil {
		err = copyAttrs(ctx, from, src, to, out.Ino())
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

// Read passes the first src.Size bytes of a file to fn, in order. Fn must not keep the data.
func Read(ctx context.Context, fs *cachefs.FS, src objstore.Attr, fn func(data []byte, off uint64) error) error {
	in, err := fs.Open(ctx, src.Ino)
	if err != nil {
		return err
	}
	defer in.Release()
	buf := make([]byte, min(src.Size, objstore.ChunkSize))
	for off := uint64(0); off < src.Size; off += uint64(len(buf)) {
		buf = buf[:min(uint64(len(buf)), src.Size-off)]
		n, err := in.Read(ctx, buf, off)
		if errors.Is(err, objstore.Corrupt) && !errors.Is(err, objstore.Unavailable) {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if err == nil && n < len(buf) {
			err = io.ErrUnexpectedEOF
		}
		if err == nil {
			err = fn(buf, off)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func copyAttrs(ctx context.Context, from *cachefs.FS, src objstore.Attr, to *cachefs.FS, dst objstore.Ino) error {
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
	// A set-group-ID directory gives the copy its own group. Changing only the group would clear set-ID bits.
	_, err = to.SetAttr(ctx, objstore.SetAttr{
		Ino: dst, Set: objstore.SetGid | objstore.SetMode | objstore.SetMtime,
		Gid: src.Gid, Mode: src.Mode &^ objstore.ModeType, Mtime: src.Mtime,
	}, false, cachefs.Caller{})
	return err
}
