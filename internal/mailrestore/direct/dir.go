package direct

import (
	"context"
	"errors"

	"pillarbox/cachefs"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// dir implements mailmerge.Dir.
type dir struct {
	Target
	ino    objstore.Ino
	losses uint64
}

// Creation returns the change that creates a file with the type, owner and mode of another.
func Creation(parent objstore.Ino, name string, like objstore.Attr) objstore.Create {
	return objstore.Create{Parent: parent, Name: name, Mode: like.Mode, Uid: like.Uid, Gid: like.Gid}
}

func (d dir) Mkdir(ctx context.Context, name string, like objstore.Attr, prepare func(mailmerge.Inode) error) (made bool, _ error) {
	if _, err := d.FS.Lookup(ctx, d.ino, name); !objstore.Gone(err) {
		return false, err
	}
	a, err := d.FS.Make(ctx, Creation(d.ino, name, like))
	if errors.Is(err, objstore.Exist) {
		return false, nil
	} else if err != nil {
		return false, portable(err)
	}
	return true, prepare(inode{d.FS, a.Ino})
}

func (d dir) Symlink(ctx context.Context, name, target string, like objstore.Attr) error {
	c := Creation(d.ino, name, like)
	c.Target = target
	_, err := d.FS.Make(ctx, c)
	return portable(err)
}

func (d dir) Stage(ctx context.Context, name string, like objstore.Attr) (mailmerge.NewFile, error) {
	_, h, err := d.FS.Create(ctx, Creation(d.ino, "", like))
	if err != nil {
		return nil, portable(err)
	}
	return &newFile{inode{d.FS, h.Ino()}, d, h, name, like}, nil
}

func (d dir) Rename(ctx context.Context, from, to string) error {
	return portable(d.FS.Rename(ctx, objstore.Rename{OldParent: d.ino, OldName: from, NewParent: d.ino, NewName: to}))
}

func (d dir) Remove(ctx context.Context, name string) error {
	return portable(d.FS.Remove(ctx, objstore.Remove{Parent: d.ino, Name: name}))
}

func (d dir) Rmdir(ctx context.Context, name string) error {
	return portable(d.FS.Remove(ctx, objstore.Remove{Parent: d.ino, Name: name, Dir: true}))
}

func (d dir) Sync(ctx context.Context) error { return d.FS.SyncDir(ctx, d.ino, d.losses) }

type inode struct {
	fs  *cachefs.FS
	ino objstore.Ino
}

func (i inode) Ino() (objstore.Ino, error) { return i.ino, nil }

func (i inode) SetXattr(ctx context.Context, name string, value []byte) error {
	return i.fs.SetXattr(ctx, objstore.SetXattr{Ino: i.ino, Name: name, Value: value})
}

type newFile struct {
	inode
	dir  dir
	h    *cachefs.Handle
	name string
	like objstore.Attr
}

func (f *newFile) Write(ctx context.Context, data []byte, off uint64) error {
	_, err := f.h.Write(ctx, data, off, cachefs.WriteOptions{})
	return err
}

// Finish leaves the atime alone, because mailmerge.ComparePast takes it for the time of creation.
func (f *newFile) Finish(ctx context.Context) error {
	// A set-group-ID directory gives the copy its own group. Changing only the group would clear set-ID bits.
	c := objstore.SetAttr{
		Ino: f.h.Ino(), Set: objstore.SetGid | objstore.SetMode | objstore.SetMtime,
		Gid: f.like.Gid, Mode: f.like.Mode &^ objstore.ModeType, Mtime: f.like.Mtime, Size: f.like.Size,
	}
	a, err := f.dir.FS.GetAttr(ctx, c.Ino)
	if err != nil {
		return err
	} else if a.Size < c.Size { // it ends with a hole
		c.Set |= objstore.SetSize
	}
	if _, err := f.dir.FS.SetAttr(ctx, c, false, cachefs.Caller{}); err != nil {
		return err
	}
	return f.h.Fsync(ctx)
}

func (f *newFile) Link(ctx context.Context) error {
	return f.dir.WhileHeld(ctx, func(ctx context.Context) error {
		_, err := f.dir.FS.Link(ctx, objstore.Link{Ino: f.h.Ino(), Parent: f.dir.ino, Name: f.name})
		return portable(err)
	})
}

func (f *newFile) LinkUnsynced(ctx context.Context) error { return f.Link(ctx) }

func (f *newFile) Close() { f.h.Release() }
