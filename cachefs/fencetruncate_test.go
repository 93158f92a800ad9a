package cachefs

import (
	"context"
	"errors"
	"testing"

	"pillarbox/objstore"
)

// lostLocks is a lock table whose locks ended with the lease.
type lostLocks struct{ lockLog }

func (*lostLocks) Locked(objstore.Ino) bool   { return false }
func (*lostLocks) LostLock(objstore.Ino) bool { return true }

// ftruncate makes the calls that a mount makes for ftruncate(2).
func (b *bench) ftruncate(h *Handle, size uint64) error {
	ctx, err := h.Pin(b.ctx)
	if err != nil {
		return err
	}
	_, err = b.fs.SetAttr(ctx, objstore.SetAttr{Ino: h.f.ino, Set: objstore.SetSize, Size: size}, false, Caller{})
	return err
}

func TestFencedHandleCannotTruncate(t *testing.T) {
	b := newFS(t, Options{})
	ino, h := b.create("f")
	defer h.Release()
	b.write(h, []byte("committed mail"), 0)
	b.sync(h)
	b.fs.shared.locks = &lockLog{}
	if err := b.ftruncate(h, 9); err != nil {
		t.Fatalf("truncate under a valid lock: %v", err)
	}

	b.fs.shared.locks = &lostLocks{}
	b.fs.Void(func(objstore.VolumeID) bool { return true }, true)
	again := b.open(ino)
	defer again.Release()
	for _, size := range []uint64{0, 4, page} {
		if err := b.ftruncate(h, size); !errors.Is(err, objstore.Fenced) {
			t.Errorf("truncate to %d through the fenced handle: %v, want Fenced", size, err)
		}
		b.want(again, []byte("committed"))
	}

	if err := b.ftruncate(again, 6); err != nil {
		t.Fatalf("truncate through a new handle: %v", err)
	}
	b.want(again, []byte("commit"))
}

type pinKey struct{}

// expiredLease is a store whose lease has expired, so that changes pinned to it fail.
type expiredLease struct {
	objstore.Store
	losing
}

func (*expiredLease) Pin(ctx context.Context, _ objstore.VolumeID) context.Context {
	return context.WithValue(ctx, pinKey{}, true)
}

func (s *expiredLease) Apply(ctx context.Context, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	if ctx.Value(pinKey{}) != nil {
		return objstore.Result{}, objstore.Fenced
	}
	return s.Store.Apply(ctx, c, p)
}

// TestTruncateIsPinnedToLease covers the time between the end of a lease and the fencing of its handles.
func TestTruncateIsPinnedToLease(t *testing.T) {
	for _, c := range []struct {
		name     string
		locks    Locker
		err      error
		contents string
	}{
		{"lock still listed", &lockLog{}, objstore.Fenced, "committed"},
		{"lock lost", &lostLocks{}, objstore.Fenced, "committed"},
		{"no lock", nil, nil, "commit"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newFS(t, Options{})
			_, h := b.create("f")
			defer h.Release()
			b.write(h, []byte("committed"), 0)
			b.sync(h)
			store := &expiredLease{Store: b.fs.store}
			b.fs.store, b.fs.shared.leases, b.fs.shared.locks = store, store, c.locks
			if err := b.ftruncate(h, 6); !errors.Is(err, c.err) {
				t.Errorf("truncate: %v, want %v", err, c.err)
			}
			b.want(h, []byte(c.contents))
		})
	}
}
