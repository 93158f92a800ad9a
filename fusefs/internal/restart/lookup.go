package restart

import (
	"context"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// Stale is the response that restarts a system call.
const Stale = fuse.Status(syscall.ESTALE)

// lookup is a LOOKUP that has received Stale.
type lookup struct {
	name  Name
	twice bool   // it has received Stale again
	wait  func() // runs in the restarted call
	end   func() // ends Config.Uncache
}

// BeginLookup returns the context for a LOOKUP. If the lookup takes longer than limit in a rename,
// the context ends, and the caller must call RestartLookup unless it has a result.
func (t *Table) BeginLookup(ctx context.Context, thread uint32, limit time.Duration) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancel(ctx)
	timer := t.alarms.AfterFunc(limit, func() {
		if t.MayRestartRename(ctx, thread) {
			cancel()
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// MayRestartRename reports whether a thread is in a rename that still has its restart. It waits
// until the thread blocks or ctx ends.
func (t *Table) MayRestartRename(ctx context.Context, thread uint32) bool {
	return t.cfg.isRenaming(thread, func() bool { return ctx.Err() == nil }) && t.MayRestart(thread)
}

// lookupRestartsWithin bounds the time until the next request of a thread that restarts.
const lookupRestartsWithin = 10 * time.Second

// RestartLookup returns Stale, and has Await call wait in the thread's next request. Await must
// have preceded it.
func (t *Table) RestartLookup(thread uint32, name Name, wait func()) fuse.Status {
	l := &lookup{name: name, wait: wait, end: t.cfg.Uncache(name.Dir)}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lookups[thread] = l
	t.spend(thread)
	time.AfterFunc(lookupRestartsWithin, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.lookups[thread] == l {
			delete(t.lookups, thread)
			l.end()
		}
	})
	return Stale
}

// StillStale precedes Await in a LOOKUP, and reports whether the response must be Stale again.
// When the revalidation of a cached name fails, the kernel looks it up once more under the same
// locks. A restarted call cannot be mistaken for that, because it begins with a GETATTR.
func (t *Table) StillStale(thread uint32, name Name) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.lookups[thread]
	if l == nil || l.name != name || l.twice {
		return false
	}
	l.twice = true
	return true
}

// mover returns the detached change that moves a directory to a name. It needs mu.
func (t *Table) mover(name Name) *call {
	for _, c := range t.calls {
		if c.Names[1] == name && c.movesDir.Load() {
			return c
		}
	}
	return nil
}

// Moving reports whether a detached rename moves a directory to a name. The kernel must not learn
// that name from another response: it would move its entry, and the restarted rename would fail.
func (t *Table) Moving(name Name) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mover(name) != nil
}

// repeatWithin bounds the wait for the repetition of a change, which may need a lock of the waiter.
const repeatWithin = time.Second

// AwaitMove follows a LOOKUP that has found a directory. It returns OK unless the name is Moving.
// The thread then restarts and waits for the rename. A call that cannot restart, such as a mkdir
// of that name, fails with a temporary error.
func (t *Table) AwaitMove(thread uint32, name Name) fuse.Status {
	t.mu.Lock()
	c := t.mover(name)
	t.mu.Unlock()
	switch {
	case c == nil:
		return fuse.OK
	case thread == 0:
		return fuse.EAGAIN
	}
	return t.RestartLookup(thread, name, func() {
		<-c.done
		select {
		case <-c.ended:
		case <-time.After(repeatWithin):
		}
	})
}
