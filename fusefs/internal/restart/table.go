package restart

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/fusefs/caller"
	"pillarbox/internal/core/tuning"
	"pillarbox/internal/core/wait"
)

// Name is a name in a directory.
type Name struct {
	Dir  uint64
	Name string
}

// Config connects a Table and Gates to the mount.
type Config struct {
	// Syscall is caller.Processes.Syscall.
	Syscall func(thread uint32) caller.Syscall
	// Uncache makes the kernel request a directory's attributes in each path walk, until end is
	// called. It must not wait.
	Uncache func(dir uint64) (end func())
	// Paused reports that no restart may begin, because another process will take over the mount.
	Paused func() bool
}

// runningPoll separates two looks at a thread that has not blocked yet.
const runningPoll = 200 * time.Microsecond

// isRenaming reports whether a thread is blocked in a rename. It waits for a preempted thread for
// as long as the result is needed.
func (c Config) isRenaming(thread uint32, needed func() bool) bool {
	kind := c.Syscall(thread).Kind
	for kind == caller.Running && needed() {
		time.Sleep(runningPoll)
		kind = c.Syscall(thread).Kind
	}
	return kind == caller.Rename
}

// Table tracks the threads whose system calls restart.
type Table struct {
	cfg         Config
	alarms      wait.Alarms
	workers     *tuning.Workers
	started     time.Time
	interrupted map[uint32]uint64 // see Interrupted; constant

	mu      sync.Mutex
	journal *Journal
	calls   map[uint32]*call     // the detached changes
	lookups map[uint32]*lookup   // the lookups that await their restart
	spent   map[uint32]time.Time // when each thread that may have restarted received ESTALE
	pruneAt int                  // the size of spent at which old entries are removed
}

// NewTable returns a table that takes over the journal.
func NewTable(cfg Config, j *Journal) *Table {
	return &Table{
		cfg: cfg, workers: tuning.NewWorkers(), started: time.Now(), interrupted: j.drain(), journal: j,
		calls: map[uint32]*call{}, lookups: map[uint32]*lookup{}, spent: map[uint32]time.Time{},
	}
}

// spentFor exceeds the duration of a restarted call, also in an outage.
const spentFor = 10 * time.Minute

// Stale records that a thread has received ESTALE, which uses up its call's restart.
func (t *Table) Stale(thread uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.spend(thread)
}

func (t *Table) spend(thread uint32) {
	now := time.Now()
	if len(t.spent) >= t.pruneAt {
		maps.DeleteFunc(t.spent, func(_ uint32, at time.Time) bool { return now.Sub(at) > spentFor })
		t.pruneAt = max(1024, 2*len(t.spent))
	}
	t.spent[thread] = now
}

// Finished records that a thread has received a response after which its call makes no change.
func (t *Table) Finished(thread uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.spent, thread)
}

// MayRestart reports whether a thread's call still has its restart.
func (t *Table) MayRestart(thread uint32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mayRestart(thread)
}

// mayRestart needs mu.
func (t *Table) mayRestart(thread uint32) bool {
	_, spent := t.spent[thread]
	return thread != 0 && !spent && !t.cfg.Paused()
}

// Await precedes each GETATTR and LOOKUP. In a restarted call, it waits for the cause of the
// restart.
func (t *Table) Await(thread uint32) {
	t.mu.Lock()
	c, l := t.calls[thread], t.lookups[thread]
	delete(t.lookups, thread)
	t.mu.Unlock()
	if l != nil {
		l.wait()
		l.end()
	}
	if c != nil {
		<-c.done
	}
}

// Idle reports whether no change is detached. Only then can another process take over the mount.
func (t *Table) Idle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.calls) == 0
}

// Close waits for the detached changes and abandons them. No request may follow.
func (t *Table) Close() {
	t.mu.Lock()
	threads := slices.Collect(maps.Keys(t.calls))
	t.mu.Unlock()
	for _, thread := range threads {
		t.Abandon(thread)
	}
	t.workers.Close()
}
