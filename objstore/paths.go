package objstore

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"path"
	"slices"
)

// Tree is the part of a Store that finding the path of an inode needs.
type Tree interface {
	GetAttr(ctx context.Context, ino Ino) (Attr, error)
	ReadDir(ctx context.Context, dir Ino, after uint64, max int, attrs bool) ([]DirEntry, error)
}

// Entries lists a directory page by page. An error ends the sequence.
func Entries(ctx context.Context, t Tree, dir Ino) iter.Seq2[DirEntry, error] {
	const pageSize = 1000
	return func(yield func(DirEntry, error) bool) {
		for after := uint64(0); ; {
			page, err := t.ReadDir(ctx, dir, after, pageSize, false)
			if err != nil {
				yield(DirEntry{}, err)
				return
			}
			for _, e := range page {
				if after = e.Cookie; !yield(e, nil) {
					return
				}
			}
			if len(page) < pageSize {
				return
			}
		}
	}
}

// DirPath returns the path of a directory from the root of the store, or
// NotFound if it no longer has one.
func DirPath(ctx context.Context, t Tree, dir Ino) (string, error) {
	p := ""
	for seen := map[Ino]bool{}; dir != VolumeRoot(RootVolume); {
		if seen[dir] {
			return "", fmt.Errorf("directory %v is its own ancestor: %w", dir, Corrupt)
		}
		seen[dir] = true
		a, err := t.GetAttr(ctx, dir)
		if err != nil {
			return "", err
		}
		name, err := nameIn(ctx, t, a.Parent, dir)
		if err != nil {
			return "", err
		}
		p, dir = "/"+name+p, a.Parent
	}
	return cmp.Or(p, "/"), nil
}

func nameIn(ctx context.Context, t Tree, dir, ino Ino) (string, error) {
	for e, err := range Entries(ctx, t, dir) {
		if err != nil || e.Ino == ino {
			return e.Name, err
		}
	}
	return "", fmt.Errorf("name of inode %v: %w", ino, NotFound)
}

// Paths returns every path of each inode, from the root of the store. Inodes
// without a name are absent. Files do not record their directories, so this
// lists each affected volume once. After an error it goes on with the other
// directories, and returns what it found together with the first error.
func Paths(ctx context.Context, t Tree, inos []Ino) (map[Ino][]string, error) {
	s := pathSearch{tree: t, wanted: map[Ino]bool{}, seen: map[Ino]bool{}, found: map[Ino][]string{}}
	for _, ino := range inos {
		s.wanted[ino] = true
	}
	for _, ino := range inos {
		top := VolumeRoot(ino.Volume())
		if s.seen[top] {
			continue
		}
		s.seen[top] = true
		if p, err := DirPath(ctx, t, top); err != nil {
			s.fail(err)
		} else {
			s.visit(ctx, top, p, true)
		}
	}
	for _, paths := range s.found {
		slices.Sort(paths)
	}
	return s.found, s.err
}

type pathSearch struct {
	tree         Tree
	wanted, seen map[Ino]bool
	found        map[Ino][]string
	err          error
}

func (s *pathSearch) fail(err error) {
	if s.err == nil && !Gone(err) {
		s.err = err
	}
}

func (s *pathSearch) visit(ctx context.Context, ino Ino, p string, isDir bool) {
	if s.wanted[ino] {
		s.found[ino] = append(s.found[ino], p)
	}
	if !isDir {
		return
	}
	s.seen[ino] = true
	for e, err := range Entries(ctx, s.tree, ino) {
		if err != nil {
			s.fail(err)
		} else if e.Ino.Volume() == ino.Volume() && !s.seen[e.Ino] {
			s.visit(ctx, e.Ino, path.Join(p, e.Name), e.Type == ModeDir)
		}
	}
}
