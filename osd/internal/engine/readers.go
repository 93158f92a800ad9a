package engine

import (
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// Readers tracks the reads of group states that run without the group's lock.
type Readers struct {
	// seeks limits the concurrent seeks in the database. A page fault in a mapped table blocks
	// a processor of the Go scheduler, and Raft's goroutines would queue behind all the readers.
	seeks chan struct{}

	mu      sync.Mutex // a leaf
	ended   sync.Cond
	running map[*reader]bool
}

// reader is one call of Pin. The methods of a nil reader do nothing.
type reader struct {
	seeks          chan struct{}
	waited         atomic.Int64 // 1 + the ticks in the current disk access; 0 between accesses
	state          State
	active, frozen Layer
}

// NewReaders returns a tracker without reads.
func NewReaders() *Readers {
	rs := &Readers{seeks: make(chan struct{}, max(2, runtime.GOMAXPROCS(0)-1)), running: map[*reader]bool{}}
	rs.ended.L = &rs.mu
	return rs
}

// Pin returns a read-only copy of a state, in constant time. Pin needs the group's lock, shared or
// not. The copy needs none, and is valid until release. A flush may free the bodies of later deletions.
func (rs *Readers) Pin(s *State) (pinned *State, release func()) {
	r := &reader{seeks: rs.seeks}
	r.state = State{span: s.span, active: &r.active, frozen: &r.frozen, base: s.base, reader: r}
	active, frozen, eng, ts := s.active, s.frozen, s.base.eng, s.base.db.Version()
	active.share(&r.active)
	frozen.share(&r.frozen)
	eng.holdTS(ts, +1)
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.running[r] = true
	return &r.state, func() {
		active.unshare()
		frozen.unshare()
		eng.holdTS(ts, -1)
		rs.mu.Lock()
		defer rs.mu.Unlock()
		delete(rs.running, r)
		rs.ended.Broadcast()
	}
}

// Tick returns for how many calls the oldest disk access has been running.
func (rs *Readers) Tick() (longest int64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for r := range rs.running {
		if n := r.waited.Load(); n > 0 && r.waited.CompareAndSwap(n, n+1) {
			longest = max(longest, n)
		}
	}
	return longest
}

// Wait returns when the copies that exist now are released.
func (rs *Readers) Wait() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range slices.Collect(maps.Keys(rs.running)) {
		for rs.running[r] {
			rs.ended.Wait()
		}
	}
}

// begin precedes a disk access. Seek is false for the next key of a scan.
func (r *reader) begin(seek bool) {
	if r == nil {
		return
	}
	if seek {
		r.seeks <- struct{}{}
	}
	r.waited.Store(1)
}

// end undoes begin.
func (r *reader) end(seek bool) {
	if r == nil {
		return
	}
	r.waited.Store(0)
	if seek {
		<-r.seeks
	}
}
