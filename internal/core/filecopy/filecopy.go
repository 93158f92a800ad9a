// Package filecopy copies a regular file into another account, of the same store or of another one.
package filecopy

import (
	"cmp"
	"context"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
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
	err = mailmerge.File{From: direct.Source{FS: from}, Attr: src}.EachRun(ctx, func(data []byte, off uint64) error {
		_, err := out.Write(ctx, data, off, cachefs.WriteOptions{})
		return cmp.Or(err, ctx.Err()) // a read of cached data would not notice the end of ctx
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
