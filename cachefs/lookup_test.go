package cachefs

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/cachefs/storetest"
	"pillarbox/objstore"
)

// slowLookup is a store that calls meanwhile before it responds to the next lookup.
type slowLookup struct {
	*storetest.Store
	meanwhile func()
}

func (s *slowLookup) Lookup(ctx context.Context, dir objstore.Ino, name string) (objstore.Attr, error) {
	a, err := s.Store.Lookup(ctx, dir, name)
	if fn := s.meanwhile; fn != nil {
		s.meanwhile = nil
		fn()
	}
	return a, err
}

func TestFileIsPurgedDuringLookup(t *testing.T) {
	t.Run("removed", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { purgeDuringLookup(t, "other") })
	})
	t.Run("replaced", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { purgeDuringLookup(t, "lock") })
	})
}

// purgeDuringLookup removes the file "lock" during its lookup, and writes a file with the name next.
func purgeDuringLookup(t *testing.T, next string) {
	store := &slowLookup{Store: storetest.New()}
	b := newWrappedFS(t, store, store.Store)
	fs := b.fs
	_, h := b.create("lock")
	h.Release()
	var written objstore.Ino
	store.meanwhile = func() {
		if err := fs.Remove(b.ctx, objstore.Remove{Parent: 1, Name: "lock"}); err != nil {
			t.Fatal(err)
		}
		written, h = b.create(next)
		defer h.Release()
		b.write(h, []byte("mail"), 0)
		if err := h.Fsync(b.ctx); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * purgeDelay)
	}

	a, err := fs.Lookup(b.ctx, 1, "lock")
	if next != "lock" {
		if !errors.Is(err, objstore.NotFound) {
			t.Errorf("got %v, want %v", err, objstore.NotFound)
		}
	} else if err != nil || a.Ino != written || a.Size != 4 {
		t.Errorf("got inode %v of %d bytes (%v), want inode %v of 4 bytes", a.Ino, a.Size, err, written)
	}
}

func TestMoveOfMessageNeedsNoLookup(t *testing.T) {
	store := &slowLookup{Store: storetest.New()}
	b := newWrappedFS(t, store, store.Store)
	create := func(parent objstore.Ino, name string, mode uint32) objstore.Ino {
		a, err := b.fs.Make(b.ctx, objstore.Create{Parent: parent, Name: name, Mode: mode | 0o700})
		if err != nil {
			t.Fatal(err)
		}
		return a.Ino
	}
	from, to := create(1, "new", objstore.ModeDir), create(1, "cur", objstore.ModeDir)
	create(from, "1.mx", objstore.ModeRegular)
	store.meanwhile = func() { t.Error("the rename has looked up a name") }
	if err := b.fs.Rename(b.ctx, objstore.Rename{OldParent: from, OldName: "1.mx", NewParent: to, NewName: "1.mx:2,"}); err != nil {
		t.Fatal(err)
	}
}
