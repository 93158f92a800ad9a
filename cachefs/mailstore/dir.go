package mailstore

import (
	"context"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// dirPage is the number of entries requested at a time.
const dirPage = 1000

// List returns the entries of a directory, sorted by name. To read a large directory
// in batches, use [Store.Open] and [File.ReadDir].
func (s *Store) List(ctx context.Context, name string) ([]fs.DirEntry, error) {
	var entries []fs.DirEntry
	err := s.use(ctx, func() error {
		dir, err := s.resolve(ctx, name)
		if err == nil {
			entries, _, err = s.readDir(ctx, name, dir.attr(), 0, -1)
		}
		return err
	})
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, pathError("list", name, err)
}

// ReadDir returns the next entries of a directory, unsorted, as [fs.ReadDirFile] specifies.
func (f *File) ReadDir(n int) ([]fs.DirEntry, error) {
	f.posMu.Lock()
	defer f.posMu.Unlock()
	var entries []fs.DirEntry
	err := f.use("readdir", func() (err error) {
		entries, f.cookie, err = f.store.readDir(f.ctx, f.name, &f.attr, f.cookie, n)
		return err
	})
	if err == nil && n > 0 && len(entries) == 0 {
		err = io.EOF
	}
	return entries, err
}

// readDir returns the entries after a cookie, at most limit of them if that is
// positive, and the cookie to continue from.
func (s *Store) readDir(ctx context.Context, name string, dir *objstore.Attr, cookie uint64, limit int) ([]fs.DirEntry, uint64, error) {
	if !dir.IsDir() {
		return nil, cookie, objstore.NotDir
	}
	var entries []fs.DirEntry
	for limit <= 0 || len(entries) < limit {
		want := dirPage
		if limit > 0 {
			want = min(want, limit-len(entries))
		}
		page, err := s.files.ReadDir(ctx, dir.Ino, cookie, want, true)
		if err != nil {
			return entries, cookie, err
		}
		for _, e := range page {
			entries, cookie = append(entries, &dirEntry{s, name, e}), e.Cookie
		}
		if len(page) < want {
			break
		}
	}
	return entries, cookie, nil
}

type dirEntry struct {
	store *Store
	dir   string
	entry objstore.DirEntry
}

func (d *dirEntry) Name() string      { return d.entry.Name }
func (d *dirEntry) IsDir() bool       { return d.entry.Type == objstore.ModeDir }
func (d *dirEntry) Type() fs.FileMode { return fileTypes[d.entry.Type] }
func (d *dirEntry) String() string    { return fs.FormatDirEntry(d) }

// Info needs a request for an account, whose attributes are not in its parent's
// volume. The context of the listing may have ended by then.
func (d *dirEntry) Info() (fs.FileInfo, error) {
	if d.entry.Attr != nil {
		return &fileInfo{d.entry.Name, *d.entry.Attr}, nil
	}
	ctx, info := context.Background(), &fileInfo{name: d.entry.Name}
	err := d.store.use(ctx, func() (err error) {
		info.attr, err = d.store.files.GetAttr(ctx, d.entry.Ino)
		return err
	})
	if err != nil {
		return nil, pathError("stat", path.Join(d.dir, d.entry.Name), err)
	}
	return info, nil
}
