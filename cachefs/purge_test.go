package cachefs

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"pillarbox/cachefs/storetest"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// slowPurge is a store whose purges wait for the test.
type slowPurge struct {
	*storetest.Store
	started, finish chan struct{}
	trash           bool // the inodes survive, as those in the trash do
}

func (s *slowPurge) Apply(ctx context.Context, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	if _, ok := c.(objstore.Purge); ok {
		wait.Kick(s.started)
		if <-s.finish; s.trash {
			return objstore.Result{}, nil
		}
	}
	return s.Store.Apply(ctx, c, p)
}

// newWrappedFS opens an FS on a store that changes some methods of inner.
func newWrappedFS(t *testing.T, store objstore.Store, inner *storetest.Store) *bench {
	t.Helper()
	fs, err := New(store, Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := fs.Close(); err != nil {
			t.Error(err)
		}
	})
	return &bench{t, t.Context(), inner, fs}
}

func TestOpenDuringPurge(t *testing.T) {
	t.Run("in the trash", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { openDuringPurge(t, true, nil) })
	})
	t.Run("freed", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { openDuringPurge(t, false, objstore.Stale) })
	})
}

func openDuringPurge(t *testing.T, trash bool, want error) {
	store := &slowPurge{storetest.New(), make(chan struct{}, 1), make(chan struct{}), trash}
	b := newWrappedFS(t, store, store.Store)
	fs := b.fs
	ino, h := b.create("f")
	b.write(h, []byte("mail"), 0)
	h.Release()
	if err := fs.Remove(b.ctx, objstore.Remove{Parent: 1, Name: "f"}); err != nil {
		t.Fatal(err)
	}
	<-store.started

	canceled, cancel := context.WithCancel(b.ctx)
	cancel()
	if _, err := fs.Open(canceled, ino); !errors.Is(err, context.Canceled) {
		t.Errorf("open with a canceled context: %v", err)
	}
	go func() {
		synctest.Wait()
		close(store.finish)
	}()
	h, err := fs.Open(b.ctx, ino)
	if !errors.Is(err, want) {
		t.Errorf("open: %v, want %v", err, want)
	}
	if err == nil {
		b.want(h, []byte("mail"))
		h.Release()
	}
}
