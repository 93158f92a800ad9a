package mutable

import (
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

const (
	pageSize   = 500
	sampleSize = 4 // the first page of a directory that probably holds messages
)

// ReadDir returns up to limit entries of a directory that follow a cookie.
type ReadDir func(dir objstore.Ino, after uint64, limit int) ([]objstore.DirEntry, error)

// Search finds the mutable files of an account, for jobs that select files by inode.
type Search struct {
	dirs  []directory // not yet read to their end
	after uint64      // in the first of them
	found map[objstore.Ino]bool
}

type directory struct {
	ino  objstore.Ino
	name string
}

// NewSearch returns a search that has read nothing yet.
func NewSearch(vol objstore.VolumeID) *Search {
	return &Search{dirs: []directory{{ino: objstore.VolumeRoot(vol)}}, found: map[objstore.Ino]bool{}}
}

// Done reports whether all directories are read.
func (s *Search) Done() bool { return len(s.dirs) == 0 }

// Found reports whether the search has found a file.
func (s *Search) Found(ino objstore.Ino) bool { return s.found[ino] }

// Step reads one page of one directory. It leaves Maildir's cur and new once it sees a message.
// It cannot skip them by name, because a folder can have that name.
func (s *Search) Step(read ReadDir) error {
	dir, limit := s.dirs[0], pageSize
	if s.after == 0 && maildir.IsMessagePart(dir.name) {
		limit = sampleSize
	}
	entries, err := read(dir.ino, s.after, limit)
	if err != nil && !objstore.Gone(err) {
		return err
	}
	finished := len(entries) < limit
	for _, e := range entries {
		s.after = e.Cookie
		switch {
		case e.Type == objstore.ModeDir && e.Ino.Volume() == dir.ino.Volume():
			s.dirs = append(s.dirs, directory{e.Ino, e.Name})
		case e.Type != objstore.ModeRegular:
		case IsName(e.Name):
			s.found[e.Ino] = true
		case maildir.IsMessagePart(dir.name) && maildir.SuggestsMaildir(e.Name):
			finished = true
		}
	}
	if finished {
		s.dirs, s.after = s.dirs[1:], 0
	}
	return nil
}
