package cachefs

import (
	"path"
	"strings"
	"testing"

	"pillarbox/objstore"
)

// Each step continues from the previous one.
func TestNewNamesCommitInCluster(t *testing.T) {
	steps := []struct {
		what, call, from, to string
		cluster, single      int // commits
	}{
		{"a delivery", "rename", "A/tmp/1", "A/new/1", 1, 0},
		{"a first look", "rename", "A/new/1", "A/cur/1:2,", 0, 0},
		{"a flag change", "rename", "A/cur/1:2,", "A/cur/1:2,S", 0, 0},
		{"the start of a copy", "link", "A/cur/1:2,S", "B/tmp/c", 0, 0},
		{"the end of a copy", "rename", "B/tmp/c", "B/cur/c:2,S", 0, 0},
		{"the start of a dbox copy", "link", "A/cur/1:2,S", "B/.temp.1", 0, 0},
		{"the end of a dbox copy", "rename", "B/.temp.1", "B/u.1", 0, 0},
		{"a script's link into tmp", "link", "A/cur/1:2,S", "B/tmp/s", 1, 0},
		{"a script's rename of that link", "rename", "B/tmp/s", "B/cur/s:2,S", 1, 0},
		{"ln", "link", "A/cur/1:2,S", "B/cur/d:2,S", 1, 0},
		{"mv to another folder", "rename", "A/cur/1:2,S", "B/cur/1:2,S", 1, 0},
		{"a delivery with flags", "rename", "A/tmp/2", "A/cur/2:2,S", 1, 0},
		{"a delivery by link", "link", "A/tmp/3", "A/new/3", 1, 1},
		{"mv of unread mail", "rename", "A/new/3", "B/cur/3:2,", 1, 0},
		{"rsync's first rename", "rename", "A/cur/.4:2,S.x", "A/cur/.~tmp~/4:2,S", 1, 0},
		{"rsync's second rename", "rename", "A/cur/.~tmp~/4:2,S", "A/cur/4:2,S", 1, 0},
		{"an import's link", "link", "A/cur/4:2,S", "B/cur/.pbimport-0123456789abcdef", 0, 0},
		{"an import's rename", "rename", "B/cur/.pbimport-0123456789abcdef", "B/cur/4:2,S", 0, 0},
		{"the lock of a quota", "link", "A/dovecot-vsize.lock0123", "A/dovecot-vsize.lock", 0, 0},
		{"a script's link to that name", "link", "B/copy", "B/dovecot-vsize.lock", 1, 1},
		{"a new folder", "mkdir", "", "C", 1, 0},
		{"a renamed folder", "rename", "C", "D", 1, 0},
		{"a symlink", "symlink", "", "A/link", 1, 0},
	}
	for _, cluster := range []bool{true, false} {
		b := newFS(t, Options{})
		if cluster {
			b.fs.CommitNames()
		}
		tree := namedTree{b, map[string]objstore.Ino{".": 1}, false}
		for _, dir := range []string{"A", "A/tmp", "A/new", "A/cur", "A/cur/.~tmp~", "B", "B/tmp", "B/new", "B/cur"} {
			tree.call("mkdir", "", dir)
		}
		for _, file := range []string{"A/tmp/1", "A/tmp/2", "A/tmp/3", "A/cur/.4:2,S.x", "A/dovecot-vsize.lock0123", "B/copy"} {
			tree.call("mknod", "", file)
		}
		store := &commitCounter{Store: b.fs.store}
		b.fs.store = store
		for _, s := range steps {
			store.commits = 0
			tree.syncs = !strings.HasPrefix(s.what, "a script")
			tree.call(s.call, s.from, s.to)
			if want := map[bool]int{true: s.cluster, false: s.single}[cluster]; store.commits != want {
				t.Errorf("%s (cluster: %v) has %d commits, want %d", s.what, cluster, store.commits, want)
			}
		}
	}
}

// namedTree makes calls by path.
type namedTree struct {
	*bench
	inos  map[string]objstore.Ino
	syncs bool // the caller is Dovecot
}

func (n namedTree) call(call, from, to string) {
	n.Helper()
	dir, name := n.inos[path.Dir(to)], path.Base(to)
	a := objstore.Attr{Ino: n.inos[from]}
	ctx := WithCopySync(n.ctx, func() bool { return n.syncs })
	var err error
	switch call {
	case "mkdir":
		a, err = n.fs.Make(n.ctx, objstore.Create{Parent: dir, Name: name, Mode: objstore.ModeDir | 0o700})
	case "mknod":
		a, err = n.fs.Make(n.ctx, objstore.Create{Parent: dir, Name: name, Mode: objstore.ModeRegular | 0o600})
	case "symlink":
		a, err = n.fs.Make(n.ctx, objstore.Create{Parent: dir, Name: name, Mode: objstore.ModeSymlink | 0o777, Target: "x"})
	case "link":
		_, err = n.fs.Link(ctx, objstore.Link{Ino: a.Ino, Parent: dir, Name: name})
	case "rename":
		err = n.fs.Rename(ctx, objstore.Rename{OldParent: n.inos[path.Dir(from)], OldName: path.Base(from), NewParent: dir, NewName: name})
	}
	if err != nil {
		n.Fatalf("%s %s %s: %v", call, from, to, err)
	}
	n.inos[to] = a.Ino
}
