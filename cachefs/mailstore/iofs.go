package mailstore

import (
	"context"
	"io/fs"
	"path"

	"pillarbox/objstore"
)

// FS returns a read-only view of the store whose calls are bounded by ctx. It also
// implements [fs.ReadDirFS], [fs.ReadFileFS], [fs.ReadLinkFS] and [fs.StatFS]. Its
// files are of type [*File].
func (s *Store) FS(ctx context.Context) fs.FS { return &view{s, ctx} }

type view struct {
	store *Store
	ctx   context.Context
}

var (
	_ fs.ReadDirFS  = (*view)(nil)
	_ fs.ReadFileFS = (*view)(nil)
	_ fs.ReadLinkFS = (*view)(nil)
	_ fs.StatFS     = (*view)(nil)
)

// checkFSName applies the rules of io/fs, which also require UTF-8.
func checkFSName(op, name string) error {
	if !fs.ValidPath(name) {
		return &fs.PathError{Op: op, Path: name, Err: fs.ErrInvalid}
	}
	return nil
}

func (v *view) Open(name string) (fs.File, error) {
	if err := checkFSName("open", name); err != nil {
		return nil, err
	}
	f, err := v.store.Open(v.ctx, name)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (v *view) ReadDir(name string) ([]fs.DirEntry, error) {
	if err := checkFSName("list", name); err != nil {
		return nil, err
	}
	return v.store.List(v.ctx, name)
}

func (v *view) ReadFile(name string) ([]byte, error) {
	if err := checkFSName("open", name); err != nil {
		return nil, err
	}
	return v.store.Get(v.ctx, name)
}

func (v *view) Stat(name string) (fs.FileInfo, error) {
	if err := checkFSName("stat", name); err != nil {
		return nil, err
	}
	return v.store.Stat(v.ctx, name)
}

func (v *view) Lstat(name string) (info fs.FileInfo, err error) {
	err = v.withLink("lstat", name, func(a objstore.Attr) error {
		info = &fileInfo{path.Base(name), a}
		return nil
	})
	return info, err
}

func (v *view) ReadLink(name string) (target string, err error) {
	err = v.withLink("readlink", name, func(a objstore.Attr) (err error) {
		if fileType(&a) != objstore.ModeSymlink {
			return invalid("not a symbolic link")
		}
		target, err = v.store.files.Readlink(v.ctx, a.Ino)
		return err
	})
	return target, err
}

// withLink calls fn with the attributes of name, without following a final link.
func (v *view) withLink(op, name string, fn func(objstore.Attr) error) error {
	if err := checkFSName(op, name); err != nil {
		return err
	}
	return pathError(op, name, v.store.use(v.ctx, func() error {
		a, err := v.store.lstat(v.ctx, name)
		if err != nil {
			return err
		}
		return fn(a)
	}))
}
