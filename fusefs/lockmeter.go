package fusefs

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/fusefs/internal/restart"
	"pillarbox/objstore"
)

// lockMeter measures for how long requests hold the kernel locks that accounts share.
type lockMeter struct {
	rename sharedLock // the mount's lock
	parent sharedLock // the locks of directories in the root volume

	stalled, yielded atomic.Uint64 // restarts; see Stats

	// A change looks up its names under the lock. Threads share these slots, and a collision
	// loses a measurement.
	slots [256]slowLookups
}

// sharedLock has the measurements of one kind of lock.
type sharedLock struct {
	counter
	saturation
}

// held records a request that releases the lock now.
func (l *sharedLock) held(began time.Time) {
	now := time.Now()
	l.add(now.Sub(began), false)
	l.used(began, now)
}

// limit sets how long a change may hold the lock. The lock stays saturated for as long as the
// detached changes would keep it busy.
func (l *sharedLock) limit(ch *restart.Change) {
	began, execute := time.Now(), ch.Execute
	if ch.Limit = l.changeLimit(began); ch.Limit == stallLimit {
		return
	}
	ch.Execute = func() restart.Result {
		res := execute()
		if took := time.Since(began); took > saturatedLimit && took < stallLimit {
			l.used(began.Add(saturatedLimit), began.Add(took))
		}
		return res
	}
}

// slowLookups are the last two lookups of a thread that took longer than quickLookup.
type slowLookups struct {
	mu   sync.Mutex
	last [2]slowLookup
}

type slowLookup struct {
	thread       uint32
	name         restart.Name
	began, ended time.Time
}

const (
	quickLookup = time.Millisecond
	// sameCall is the longest gap between a lookup and a change that count as one system call.
	sameCall = 10 * time.Millisecond
)

func isAboveAccounts(dir uint64) bool { return objstore.Ino(dir).Volume() == objstore.RootVolume }

// lockOf returns the shared lock that a change holds, or nil.
func (m *lockMeter) lockOf(k restart.Key) *sharedLock {
	switch from, to := k.Names[0].Dir, k.Names[1].Dir; {
	case to != 0 && to != from:
		return &m.rename
	case isAboveAccounts(from):
		return &m.parent
	}
	return nil
}

// restarted counts a call that has restarted at a time limit.
func (m *lockMeter) restarted(limit time.Duration) {
	if limit < stallLimit {
		m.yielded.Add(1)
	} else {
		m.stalled.Add(1)
	}
}

// lookedUp records a lookup that ends now.
func (m *lockMeter) lookedUp(thread uint32, name restart.Name, began time.Time) {
	if time.Since(began) < quickLookup {
		return
	}
	s := &m.slots[uint8(thread)]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = [2]slowLookup{s.last[1], {thread, name, began, time.Now()}}
}

// changed records a change whose request ends now.
func (m *lockMeter) changed(thread uint32, k restart.Key, began time.Time) {
	lock := m.lockOf(k)
	if lock == nil {
		return
	}
	s := &m.slots[uint8(thread)]
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range slices.Backward(s.last[:]) {
		if l.thread == thread && slices.Contains(k.Names[:], l.name) && began.Sub(l.ended) < sameCall {
			began = l.began
		}
	}
	s.last = [2]slowLookup{}
	lock.held(began)
}
