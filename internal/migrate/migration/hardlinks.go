package migration

import "golang.org/x/sys/unix"

// sharedFiles finds the files that hard links put into several accounts. The store keeps a copy in each.
type sharedFiles struct {
	unseen map[fileID]uint64 // the names of a file that the survey has not reached yet
	extra  int64             // bytes of all copies but the first
}

type fileID struct{ device, inode uint64 }

// note takes each name of a file with several. It does nothing on a nil receiver.
func (s *sharedFiles) note(st *unix.Stat_t, firstInAccount bool) {
	if s == nil {
		return
	}
	id := fileID{st.Dev, st.Ino}
	left, seen := s.unseen[id]
	if !seen {
		left = uint64(st.Nlink) //nolint:unconvert // it has 32 bits on arm64
	} else if firstInAccount {
		s.extra += st.Size
	}
	if s.unseen == nil {
		s.unseen = map[fileID]uint64{}
	}
	if s.unseen[id] = left - 1; left == 1 {
		delete(s.unseen, id)
	}
}
