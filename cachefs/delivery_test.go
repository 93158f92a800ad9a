package cachefs

import (
	"errors"
	"testing"

	"pillarbox/objstore"
)

func TestRenameCommitsDelivery(t *testing.T) {
	const name = "1700000000.M1P2.mx"
	for _, c := range []struct {
		what          string
		size          int
		script, alone bool // the caller is not Dovecot; the store is a single node
		lost          bool
		syncCommits   bool
	}{
		{what: "a small message", size: 5000},
		{what: "a lost write", size: 5000, lost: true},
		{what: "an empty message", syncCommits: true},
		{what: "a large message", size: objstore.ResidentMax + 1, syncCommits: true},
		{what: "another program", size: 5000, script: true, syncCommits: true},
		{what: "a single node", size: 5000, alone: true, syncCommits: true},
	} {
		t.Run(c.what, func(t *testing.T) {
			b := newFS(t, Options{})
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			if !c.alone {
				b.fs.CommitNames()
			}
			tree := namedTree{b, map[string]objstore.Ino{".": 1}, false}
			for _, dir := range []string{"A", "A/tmp", "A/new"} {
				tree.call("mkdir", "", dir)
			}
			ctx, store := WithCopySync(b.ctx, func() bool { return !c.script }), &commitCounter{Store: b.fs.store}
			b.fs.store = store
			a, h, err := b.fs.Create(ctx, objstore.Create{Parent: tree.inos["A/tmp"], Name: name, Mode: objstore.ModeRegular | 0o600})
			check(err)
			_, err = h.Write(ctx, make([]byte, c.size), 0, WriteOptions{})
			check(errors.Join(err, h.FsyncBeforeRename(ctx), h.FlushDurably(ctx)))
			h.Release()
			if committed := store.commits > 0; committed != c.syncCommits {
				t.Errorf("the sync and the close have %d commits", store.commits)
			}
			if c.lost {
				_, err = store.Apply(ctx, objstore.SetAttr{Ino: a.Ino, Set: objstore.SetSize}, objstore.Ordered)
				check(err)
				_, err = b.fs.Link(ctx, objstore.Link{Ino: a.Ino, Parent: tree.inos["A/tmp"], Name: name + "2"})
				if !errors.Is(err, ErrLost) {
					t.Errorf("a copy returns %v, want ErrLost", err)
				}
			}
			store.commits = 0
			err = b.fs.Rename(ctx, objstore.Rename{OldParent: tree.inos["A/tmp"], OldName: name, NewParent: tree.inos["A/new"], NewName: name})
			if _, missing := b.fs.Lookup(ctx, tree.inos["A/new"], name); c.lost {
				if !errors.Is(err, ErrLost) || !errors.Is(missing, objstore.NotFound) {
					t.Errorf("the rename returns %v and the lookup %v, want ErrLost and NotFound", err, missing)
				}
			} else if check(errors.Join(err, missing)); !c.alone && store.commits != 1 {
				t.Errorf("the rename has %d commits, want 1", store.commits)
			}
		})
	}
}
