// Package dirpool stores objects as files in a local directory. It is a
// destination for backups, and cannot hold a data pool.
package dirpool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/pool"
)

// Store is a pool.Store in a directory.
type Store struct {
	pool.NoCreate
	dir string
}

// New returns the Store in an existing directory.
func New(dir string) *Store { return &Store{dir: dir} }

// classify adds the objstore.Kind to an error of the filesystem.
func classify(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.EISDIR):
		return fmt.Errorf("%w: %w", objstore.NotFound, err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w", objstore.NoSpace, err)
	case errors.Is(err, io.EOF):
		return fmt.Errorf("the file is too short: %w", objstore.Corrupt)
	}
	return err
}

// Put implements pool.Store. A crash can leave a temporary file, which List
// reports as an object whose name extends the intended one.
func (s *Store) Put(ctx context.Context, name string, data []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.mkdir(filepath.Dir(name)); err != nil {
		return classify(err)
	}
	path := filepath.Join(s.dir, name)
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".tmp")
	if err != nil {
		return classify(err)
	}
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return classify(errors.Join(err, os.Remove(f.Name())))
	}
	return classify(durable.SyncDir(filepath.Dir(path)))
}

// mkdir durably creates a subdirectory and its parents.
func (s *Store) mkdir(name string) error {
	path := filepath.Join(s.dir, name)
	if _, err := os.Stat(path); name == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.mkdir(filepath.Dir(name)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}

// Get implements pool.Store.
func (s *Store) Get(ctx context.Context, name string, off int64, p []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	f, err := os.Open(filepath.Join(s.dir, name))
	if err != nil {
		return classify(err)
	}
	_, err = f.ReadAt(p, off)
	return errors.Join(classify(err), f.Close())
}

// Delete implements pool.Store.
func (s *Store) Delete(ctx context.Context, names []string) error {
	dirs := map[string]bool{}
	for _, name := range names {
		if err := ctx.Err(); err != nil {
			return err
		}
		path := filepath.Join(s.dir, name)
		if err := os.Remove(path); err == nil {
			dirs[filepath.Dir(path)] = true
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for dir := range dirs {
		if err := durable.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}

// List implements pool.Store. It returns all objects at once.
func (s *Store) List(ctx context.Context, _ string) (list []pool.Object, next string, err error) {
	err = fs.WalkDir(os.DirFS(s.dir), ".", func(name string, e fs.DirEntry, err error) error {
		if name == "lost+found" {
			return fs.SkipDir
		}
		if err != nil || e.IsDir() {
			return errors.Join(err, ctx.Err())
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) { // renamed or deleted meanwhile
			return nil
		}
		if err == nil {
			list = append(list, pool.Object{Name: name, Size: info.Size(), Modified: info.ModTime()})
		}
		return err
	})
	return list, "", err
}
