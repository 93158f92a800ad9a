package cachefs

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// Locker is a Store that has file locks.
type Locker interface {
	// Lock tests, sets or clears a lock. A request that waits ends with ctx. Deadlock.
	Lock(ctx context.Context, r locks.Request) (locks.Answer, error)
	// Locked says whether this client has a lock of the inode.
	Locked(ino objstore.Ino) bool
	// LostLock says, while Void is called with fenced, whether it had one.
	LostLock(ino objstore.Ino) bool
}

// Lock tests, sets or clears a lock of an open file. What was written under a
// lock is committed before the lock is cleared or becomes one to read. That it
// cannot be keeps no lock alive: it is given up, for others may change the file
// from then on. Unsupported: the kernel has the locks of a store
// with one host.
func (h *Handle) Lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	if err := h.fenced(); err != nil && r.Op != locks.Unlock {
		return locks.Answer{}, err
	}
	l := h.f.fs.shared.locks
	if l == nil {
		return locks.Answer{}, fmt.Errorf("lock inode %v: %w", h.f.ino, objstore.Unsupported)
	}
	r.Ino, r.UnderLockFile = h.f.ino, h.f.fs.lockFiles().HoldsIn(h.f.ino.Volume())
	var failed error
	if lets := r.Op == locks.Unlock || r.Op != locks.Test && !r.Lock.Write; lets && h.f.isDirty() && !h.f.isOrphan() {
		flush := h.f.flush
		// Every close unlocks. One that releases nothing must not discard a lock holder's writes.
		if holds := h.f.fs.opt.HoldsLock; r.Op == locks.Unlock && (holds == nil || holds(r.Ino, r.Lock.Owner)) {
			flush = h.f.flushOrGiveUp
		}
		failed = errors.Join(flush(context.WithoutCancel(ctx), h.f.fs.promise()), h.fenced()) // a signal ends a wait, nothing else
		if failed != nil {
			h.given() // is told of by this
		}
		if failed != nil && r.Op != locks.Unlock {
			return locks.Answer{}, failed
		}
	}
	lock := l.Lock
	if h.f.opensWAL(r) {
		lock = h.f.lockOnOneHost
	}
	a, err := lock(ctx, r)
	if err == nil && failed == nil && r.Op != locks.Unlock {
		h.f.fs.shared.awaitDrop(h.f.ino)
		if err = h.fenced(); err != nil && a.Granted && r.Op != locks.Test {
			r.Op = locks.Unlock // the caller sees a failure, so it would never release the lock
			_, failed = l.Lock(context.WithoutCancel(ctx), r)
		}
	}
	return a, errors.Join(failed, err)
}

// flushOrGiveUp commits what is dirty now or never.
func (f *file) flushOrGiveUp(ctx context.Context, p objstore.Promise) error {
	f.commitMu.Lock()
	defer f.commitMu.Unlock()
	_, err := f.flushLocked(ctx, p)
	if err == nil || errors.Is(err, objstore.Fenced) { // then it is given up already
		return err
	}
	f.fs.log.Error("unsynced data lost: writes could not be committed before a lock was released", "inode", f.ino.String(), "err", err)
	f.drop()
	f.mu.Lock()
	f.losses++
	f.lossErr = fmt.Errorf("writes lost before a lock was released: %w", err)
	if len(f.guards) > 0 {
		f.fences.Add(1)
		f.reportFence()
	}
	f.mu.Unlock()
	f.changes.Add(1) // for the size
	f.fs.dropPages(f.ino)
	return err
}

// given is the error that others ran into with what may have been written through
// the handle, when they let a lock go. It is told once.
func (h *Handle) given() error {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if h.told == h.f.losses {
		return nil
	}
	h.told = h.f.losses
	return h.f.lossErr
}

// Locked says whether any process of this host has a lock of the file.
func (h *Handle) Locked() bool { l := h.f.fs.shared.locks; return l != nil && l.Locked(h.f.ino) }

// fenced is why the handle must not be used: others may have the locks, and have
// changed the data, that who opened it believes to have. Opened anew, the file is good.
func (h *Handle) fenced() error {
	if h.f.fences.Load() == h.born {
		return nil
	}
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	return h.fencedLocked()
}

// fencedLocked is fenced under file.mu.
func (h *Handle) fencedLocked() error {
	if h.f.fences.Load() == h.born {
		return nil
	}
	if h.f.refusal != nil && h.f.refusedAt == h.born+1 {
		return fmt.Errorf("inode %v: its writes were discarded: %w: %w", h.f.ino, h.f.refusal, objstore.Fenced)
	}
	if h.f.lockless {
		return fmt.Errorf("inode %v: its locks were lost when the lease expired or the mount crashed: %w", h.f.ino, objstore.Fenced)
	}
	return fmt.Errorf("inode %v: %w: %w", h.f.ino, ErrLost, objstore.Fenced)
}

// Pin returns the context for a change through the handle that bypasses the write buffer.
// The change fails if the file's locks are lost before it is made.
func (h *Handle) Pin(ctx context.Context) (context.Context, error) {
	// The order matters: a lock is first held, then lost, and then its handles are fenced.
	pinned := h.f.pin(ctx)
	if l := h.f.fs.shared.locks; l != nil && (l.Locked(h.f.ino) || l.LostLock(h.f.ino)) {
		ctx = pinned
	}
	return ctx, errors.Join(h.fenced(), checkLockFile(ctx))
}

// ErrLost says that what was written is lost, for the lease was over. Under no lock it may be written again.
var ErrLost = errors.New("uncommitted writes were lost when the lease expired or the mount crashed")

// gone is ErrLost if changes of the volume were lost since the handle was opened, maybe those of its file. It is
// told once, and only if that matters.
func (h *Handle) gone(matters bool) error {
	times, _ := h.f.fs.lost(h.f.ino.Volume())
	if !matters || h.lost.Swap(times) == times {
		return nil
	}
	return fmt.Errorf("volume %d: %w: %w", h.f.ino.Volume(), ErrLost, objstore.Fenced)
}

// fence gives up what is not committed: others had the right to change the file.
// The bytes of a commit under way leave the file at once, for who opens it anew may
// have the lock by rights; their memory is the commit's until it ends (flushLocked).
func (f *file) fence(locked bool) {
	losses, _ := f.fs.lost(f.ino.Volume())
	f.mu.Lock()
	defer f.mu.Unlock()
	if !locked && len(f.dirty)+len(f.flushing) == 0 && !f.rolledBack(losses) {
		return
	}
	f.fences.Add(1)
	f.reportFence()
	f.lockless = f.lockless || locked
	f.free(f.dirty.cutOut(0, ^uint64(0)))
	f.flushing = nil
	f.setPending(false)
	f.changes.Add(1) // for the size
}
