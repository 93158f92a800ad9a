package cachefs

import (
	"context"
	"errors"
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestRollbackFencesGuardedFiles(t *testing.T) {
	b := newFS(t, Options{})
	leases := &losing{}
	b.fs.shared.leases = leases
	expire := func() { b.fs.Void(func(objstore.VolumeID) bool { return true }, true) }
	ino, index := b.create("index")
	defer index.Release()
	_, message := b.create("message")
	defer message.Release()
	reports := 0
	index.FenceOnRollback(func() { reports++ })
	if expire(); index.Fenced() {
		t.Fatal("an expiry without a loss has fenced the file")
	}
	leases.times.Add(1)
	if expire(); !index.Fenced() || message.Fenced() {
		t.Fatalf("fenced after a loss: the guarded file %v, the other %v", index.Fenced(), message.Fenced())
	}
	again := b.open(ino)
	defer again.Release()
	again.FenceOnRollback(func() { reports++ })
	if expire(); again.Fenced() || reports != 1 {
		t.Errorf("a later handle is fenced: %v; got %d reports, want 1", again.Fenced(), reports)
	}
}

func TestFailedUnlockFencesGuardedFile(t *testing.T) {
	b := newFS(t, Options{})
	b.fs.shared.locks = &lockLog{commits: func() int { return 0 }}
	_, h := b.create("index")
	defer h.Release()
	reported := false
	h.FenceOnRollback(func() { reported = true })
	b.write(h, []byte("record"), 0)
	b.store.FailWith(func(string, any) error { return objstore.NoSpace })
	_, err := h.Lock(b.ctx, locks.Request{Op: locks.Unlock})
	b.store.FailWith(nil)
	if kind, _ := errors.AsType[objstore.Kind](err); kind != objstore.NoSpace || !h.Fenced() || !reported {
		t.Errorf("unlock: %v; fenced %v, reported %v", err, h.Fenced(), reported)
	}
}

func TestFenceDuringLockReleasesIt(t *testing.T) {
	b := newFS(t, Options{})
	_, h := b.create("index")
	defer h.Release()
	l := &lockLog{commits: func() int { h.f.fence(true); return 0 }}
	b.fs.shared.locks = l
	_, err := h.Lock(context.Background(), locks.Request{Op: locks.Wait})
	if !errors.Is(err, objstore.Fenced) || !slices.Equal(l.ops, []locks.Op{locks.Wait, locks.Unlock}) {
		t.Errorf("lock: %v, after the requests %v", err, l.ops)
	}
}
