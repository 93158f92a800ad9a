package gateway

import (
	"context"

	"pillarbox/cachefs"
	"pillarbox/fusefs"
	"pillarbox/objstore"
	"pillarbox/objstore/s3/objects"
)

// namespace implements s3.Namespace. It invalidates the kernel's caches if the
// same process also serves a mount.
type namespace struct {
	*cachefs.FS
	mount *fusefs.Mounted // may be nil

	noteUpload func(objstore.VolumeID)
}

type file struct{ *cachefs.Handle }

func (f file) Write(ctx context.Context, p []byte, off uint64) (int, error) {
	return f.Handle.Write(ctx, p, off, cachefs.WriteOptions{})
}

func (n namespace) Open(ctx context.Context, ino objstore.Ino) (objects.File, error) {
	h, err := n.FS.Open(ctx, ino)
	if err != nil {
		return nil, err
	}
	return file{h}, nil
}

func (n namespace) Create(ctx context.Context, c objstore.Create) (objstore.Attr, objects.File, error) {
	a, h, err := n.FS.Create(ctx, c)
	if err != nil {
		return a, nil, err
	}
	return a, file{h}, nil
}

func (n namespace) SetMtime(ctx context.Context, ino objstore.Ino, mtime int64) error {
	_, err := n.SetAttr(ctx, objstore.SetAttr{Ino: ino, Set: objstore.SetMtime, Mtime: mtime}, false, cachefs.Caller{})
	return err
}

// change runs fn, which changes directories a and b, and notifies the mount.
func (n namespace) change(a, b objstore.Ino, fn func() (objstore.Event, error)) error {
	if n.mount == nil {
		_, err := fn()
		return err
	}
	done := n.mount.Change(a, b)
	e, err := fn()
	if err != nil {
		done()
		return err
	}
	done(e)
	return nil
}

func (n namespace) Make(ctx context.Context, c objstore.Create) (a objstore.Attr, err error) {
	return a, n.change(c.Parent, c.Parent, func() (objstore.Event, error) {
		a, err = n.FS.Make(ctx, c)
		return objstore.Event{Kind: objstore.Created, Ino: a.Ino, Type: objstore.ModeDir, Dir: c.Parent, Name: c.Name}, err
	})
}

func (n namespace) MakeAccount(ctx context.Context, c objstore.Create) (a objstore.Attr, err error) {
	return a, n.change(c.Parent, c.Parent, func() (objstore.Event, error) {
		a, err = n.FS.MakeAccount(ctx, c)
		return objstore.Event{Kind: objstore.Created, Ino: a.Ino, Type: objstore.ModeDir, Dir: c.Parent, Name: c.Name}, err
	})
}

func (n namespace) Link(ctx context.Context, c objstore.Link) (a objstore.Attr, err error) {
	n.noteUpload(c.Volume())
	return a, n.change(c.Parent, c.Parent, func() (objstore.Event, error) {
		a, err = n.FS.Link(ctx, c)
		return objstore.Event{Kind: objstore.Created, Ino: c.Ino, Type: objstore.ModeRegular, Dir: c.Parent, Name: c.Name}, err
	})
}

func (n namespace) Remove(ctx context.Context, c objstore.Remove) error {
	return n.change(c.Parent, c.Parent, func() (objstore.Event, error) {
		typ := objstore.ModeRegular
		if c.Dir {
			typ = objstore.ModeDir
		}
		return objstore.Event{Kind: objstore.Removed, Ino: c.Only, Type: typ, Dir: c.Parent, Name: c.Name}, n.FS.Remove(ctx, c)
	})
}

func (n namespace) PutFile(ctx context.Context, c objstore.PutFile, data []byte) (r objstore.Result, err error) {
	if c.Path.Dir, err = n.dirForMount(ctx, c.Path); err != nil {
		return r, err
	}
	n.noteUpload(c.Volume())
	err = n.change(c.Path.Dir, c.Path.Dir, func() (objstore.Event, error) {
		r, err = cachefs.PutFile(ctx, n.FS, c, data)
		return objstore.Event{Kind: objstore.Created, Ino: r.Attr.Ino, Type: objstore.ModeRegular, Dir: c.Path.Dir, Name: c.Path.Name()}, err
	})
	return r, err
}

func (n namespace) RemoveFile(ctx context.Context, c objstore.RemoveFile) (r objstore.Result, err error) {
	if c.Path.Dir, err = n.dirForMount(ctx, c.Path); err != nil {
		return r, err
	}
	err = n.change(c.Path.Dir, c.Path.Dir, func() (objstore.Event, error) {
		r, err = cachefs.RemoveFile(ctx, n.FS, c)
		return objstore.Event{Kind: objstore.Removed, Ino: r.Attr.Ino, Type: objstore.ModeRegular, Dir: c.Path.Dir, Name: c.Path.Name()}, err
	})
	return r, err
}

// dirForMount finds a file's directory, which a mount must know before it changes. It returns 0 without a mount.
func (n namespace) dirForMount(ctx context.Context, p objstore.FilePath) (objstore.Ino, error) {
	if n.mount == nil {
		return 0, nil
	}
	dir := p.Top
	for _, name := range p.Names[:len(p.Names)-1] {
		a, err := n.Lookup(ctx, dir, name)
		if err != nil {
			return 0, err
		}
		dir = a.Ino
	}
	return dir, nil
}
