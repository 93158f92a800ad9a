package cachefs

import (
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

func TestFencedHandleCannotAllocate(t *testing.T) {
	b := newFS(t, Options{})
	ino, h := b.create("f")
	defer h.Release()
	b.write(h, []byte("committed"), 0)
	b.sync(h)
	b.fs.table.get(ino).fence(true)
	for _, mode := range []AllocMode{Reserve, KeepSize, PunchHole, ZeroRange, ZeroKeep} {
		if err := h.Allocate(b.ctx, 0, page, mode); !errors.Is(err, objstore.Fenced) {
			t.Errorf("mode %d: %v", mode, err)
		}
	}
	again := b.open(ino)
	defer again.Release()
	b.want(again, []byte("committed"))
}

// expiring is a store whose lease turns out to have expired when it is checked.
type expiring struct {
	losing
	expire func()
}

func (l *expiring) Leased(objstore.VolumeID) bool {
	l.expire()
	return false
}

func TestFencedDuringWrite(t *testing.T) {
	b := newFS(t, Options{})
	_, h := b.create("f")
	defer h.Release()
	b.fs.shared.leases = &expiring{expire: func() { h.f.fence(true) }}
	if _, err := h.Write(b.ctx, []byte("late"), 0, WriteOptions{}); !errors.Is(err, objstore.Fenced) {
		t.Errorf("write: %v", err)
	}
}

func TestUnlockWithoutALockKeepsWrites(t *testing.T) {
	holder := locks.Owner{ID: 1, Flock: true}
	b := newFS(t, Options{HoldsLock: func(_ objstore.Ino, o locks.Owner) bool { return o == holder }})
	b.fs.shared.locks = &lockLog{commits: func() int { return 0 }}
	ino, h := b.create("f")
	defer h.Release()
	other := b.open(ino)
	defer other.Release()
	for _, owner := range []locks.Owner{{ID: 2}, holder} {
		b.write(h, []byte("buffered"), 0)
		b.store.FailWith(func(string, any) error { return objstore.NoSpace })
		if _, err := other.Lock(b.ctx, locks.Request{Op: locks.Unlock, Lock: locks.Lock{Owner: owner}}); !errors.Is(err, objstore.NoSpace) {
			t.Errorf("unlock by %v: %v", owner, err)
		}
		b.store.FailWith(nil)
		if err := h.Fsync(b.ctx); (err != nil) != (owner == holder) {
			t.Errorf("fsync after an unlock by %v: %v", owner, err)
		}
	}
}
