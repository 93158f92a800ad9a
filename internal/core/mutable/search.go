package mutable

import "pillarbox/objstore"

const pageSize = 500

// ReadDir returns up to limit entries of a directory that follow a cookie.
type ReadDir func(dir objstore.Ino, after uint64, limit int) ([]objstore.DirEntry, error)

// Search finds the mutable files of an account, for jobs that select files by inode.
type Search struct {
	dirs  []objstore.Ino // not yet read to their end
	after uint64         // in the first of them
	found map[objstore.Ino]bool
}

// NewSearch returns a search that has read nothing yet.
func NewSearch(vol objstore.VolumeID) *Search {
	return &Search{dirs: []objstore.Ino{objstore.VolumeRoot(vol)}, found: map[objstore.Ino]bool{}}
}

// Done reports whether all directories are read.
func (s *Search) Done() bool { return len(s.dirs) == 0 }

// Found reports whether the search has found a file.
func (s *Search) Found(ino objstore.Ino) bool { return s.found[ino] }

// Step reads one page of one directory. It skips Maildir's cur, which holds only messages.
func (s *Search) Step(read ReadDir) error {
	dir := s.dirs[0]
	entries, err := read(dir, s.after, pageSize)
	if err != nil && !objstore.Gone(err) {
		return err
	}
	for _, e := range entries {
		s.after = e.Cookie
		if e.Type == objstore.ModeDir && e.Name != "cur" && e.Ino.Volume() == dir.Volume() {
			s.dirs = append(s.dirs, e.Ino)
		} else if e.Type == objstore.ModeRegular && IsName(e.Name) {
			s.found[e.Ino] = true
		}
	}
	if len(entries) < pageSize {
		s.dirs, s.after = s.dirs[1:], 0
	}
	return nil
}
