// Package filecopy copies a regular file into another account, of the same store or of another one.
package filecopy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

// Unnamed stores a copy of src in the account of dir, with its owner, mode, mtime and user
// attributes. The copy is durable and has no name, so nobody sees a partial file. The caller
// links it and then releases the handle. A copy that is released without a name is purged.
func Unnamed(ctx context.Context, from *cachefs.FS, src objstore.Attr, to *cachefs.FS, dir objstore.Ino) (*cachefs.Handle, error) {
	_, out, err := to.Create(ctx, objstore.Create{Parent: dir, Mode: src.Mode, Uid: src.Uid, Gid: src.Gid})
	if err != nil {
		return nil, err
	}
	err = copyData(ctx, from, src, out)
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

// copyData leaves out holes. It stops when ctx ends, which a read of cached data would not notice.
func copyData(ctx context.Context, fs *cachefs.FS, src objstore.Attr, out *cachefs.Handle) error {
	in, err := fs.Open(ctx, src.Ino)
	if err != nil {
		return err
	}
	defer in.Release()
	buf := make([]byte, min(src.Size, objstore.ChunkSize))
	for off, hole := uint64(0), uint64(0); ctx.Err() == nil; {
		if off == hole {
			if off, err = in.Seek(ctx, off, false); err == nil {
				hole, err = in.Seek(ctx, off, true)
			}
		}
		if errors.Is(err, cachefs.ErrNoData) || err == nil && off >= src.Size {
			return nil
		} else if err != nil {
			return err
		}
		piece := buf[:min(uint64(len(buf)), hole-off, src.Size-off)]
		if n, err := in.Read(ctx, piece, off); err != nil || n < len(piece) {
			return cmp.Or(err, io.ErrUnexpectedEOF)
		}
		if _, err := out.Write(ctx, piece, off, cachefs.WriteOptions{}); err != nil {
			return err
		}
		off += uint64(len(piece))
	}
	return ctx.Err()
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
		Ino: dst, Set: objstore.SetGid | objstore.SetMode | objstore.SetMtime | objstore.SetSize,
		Gid: src.Gid, Mode: src.Mode &^ objstore.ModeType, Mtime: src.Mtime, Size: src.Size,
	}, false, cachefs.Caller{})
	return err
}
