package snapshot

import (
	"path/filepath"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// livePath returns the present path of a snapshot's directory.
func (t *tree) livePath(f *merge.File) string {
	now := t.movedTo(f)
	isFolder := func(dir string) bool { return t.probe.Exists(dir, "cur") }
	switch rewind := t.snapshot.Rewind; {
	case now == "", rewind != nil && !rewind.followsRename(t.probe, now):
		return f.Path()
	case rewind == nil && !mailmerge.FollowsRename(t.Top.Path, f.Path(), now, isFolder):
		return f.Path()
	}
	t.renamed[f.Path()] = now
	return now
}

// movedTo returns the path of a snapshot's directory if it has another one now, or else "".
func (t *tree) movedTo(f *merge.File) string { return t.movedFrom(f.Path(), f.Ino, f.Attr.Atime) }

func (t *tree) movedFrom(path string, ino objstore.Ino, atime int64) string {
	live := t.live[ino]
	if live == nil || live.Path == path {
		return ""
	}
	// A restored store can issue an inode number again. A directory's atime is that of its creation.
	if a := t.probe.Stat(live.Path); a.Ino == 0 || a.Atime != atime {
		return ""
	}
	return live.Path
}

// presentPath translates a path through the renames of its directories.
func (t *tree) presentPath(path string) string {
	if len(path) <= len(t.Top.Path) {
		return path
	}
	path = filepath.Join(t.presentPath(filepath.Dir(path)), filepath.Base(path))
	if now := t.renamed[path]; now != "" {
		return now
	}
	return path
}
