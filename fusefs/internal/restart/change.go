package restart

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/caller"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Key identifies a change, and its repetition.
type Key struct {
	Op    uint32  // the FUSE opcode
	Names [2]Name // only a rename has a second one
}

// Changed returns the one or two names.
func (k Key) Changed() []Name {
	if k.Names[1].Dir == 0 {
		return k.Names[:1]
	}
	return k.Names[:]
}

// Entries are the inodes that a change's names had before it. An absent name has inode 0.
type Entries [2]objstore.Attr

// Result is the response to a change.
type Result struct {
	Status fuse.Status
	Out    fuse.CreateOut
}

// Change is a request that changes the names in a directory.
type Change struct {
	Key
	Limit time.Duration // for which the request may hold the kernel's locks

	// Read looks up the names. It is nil if the kernel has found them absent.
	Read func() (Entries, fuse.Status)
	// Repeats reports whether the kernel sends the request again if its lookups find these entries.
	// Otherwise it ends the system call with a result of its own. It is set if Read is.
	Repeats func(Entries) bool
	// Execute makes the change, unless Read has failed.
	Execute func() Result
	// Abandon releases what a result holds, if the kernel never receives it. It may be nil.
	Abandon func(Result)
}

// Outcome says how Run has handled a request.
type Outcome int

// The outcomes of Run.
const (
	Executed Outcome = iota // the result is new
	Detached                // the change continues, and the result is ESTALE
	Repeated                // the result is that of a detached change, and its attributes may be outdated
)

// call is a change that runs in its own goroutine.
type call struct {
	Change
	pinned   bool          // it must not be detached; guarded by Table.mu
	movesDir atomic.Bool   // it moves a directory into another one
	done     chan struct{} // closed when the next three fields are set
	read     bool
	before   Entries
	result   Result

	// Of a detached call.
	record  *record
	uncache []func()
	ended   chan struct{} // closed when it is repeated or abandoned
}

// Run executes a change, or returns the result of the detached change that it repeats.
func (t *Table) Run(thread uint32, ch Change) (Result, Outcome) {
	t.mu.Lock()
	previous := t.calls[thread]
	t.mu.Unlock()
	if previous != nil {
		<-previous.done
		if previous.Key != ch.Key {
			t.abandon(thread, previous)
		} else if t.end(thread, previous) {
			return previous.result, Repeated
		}
	}

	t.mu.Lock()
	earlier, mayRestart := t.overlapping(ch.Key), t.mayRestart(thread)
	t.mu.Unlock()
	if !mayRestart {
		awaitAll(earlier)
		return ch.Execute(), Executed
	}
	c := &call{Change: ch, done: make(chan struct{})}
	t.workers.Go(func() { t.run(c, earlier) })
	if t.detachWhenSlow(thread, c) {
		return Result{Status: Stale}, Detached
	}
	<-c.done
	return c.result, Executed
}

// overlapping returns the detached changes that share a name with k. It needs mu. The kernel's
// locks exclude all other changes of these names.
func (t *Table) overlapping(k Key) (calls []*call) {
	for _, c := range t.calls {
		if slices.ContainsFunc(k.Changed(), func(n Name) bool { return slices.Contains(c.Changed(), n) }) {
			calls = append(calls, c)
		}
	}
	return calls
}

func awaitAll(calls []*call) {
	for _, c := range calls {
		<-c.done
	}
}

func (t *Table) run(c *call, earlier []*call) {
	defer close(c.done)
	awaitAll(earlier)
	if c.Read != nil {
		if c.before, c.result.Status = c.Read(); !c.result.Status.Ok() {
			return
		}
		// Another host has changed a name, and may change it back before Execute. A restarted
		// call would then report an error such as ENOENT for a change that was made.
		if !c.Repeats(c.before) && !t.pin(c) {
			c.result.Status = Stale
			return
		}
	}
	c.read = true
	c.movesDir.Store(len(c.Changed()) == 2 && c.Names[0].Dir != c.Names[1].Dir && c.before[0].IsDir())
	c.result = c.Execute()
}

// pin keeps a call under the kernel's locks. It returns false if the call is detached already.
func (t *Table) pin(c *call) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.pinned = c.record == nil
	return c.pinned
}

// detachWhenSlow returns false if the call ends within its limit, or its thread cannot restart.
func (t *Table) detachWhenSlow(thread uint32, c *call) bool {
	for {
		slow := make(chan struct{})
		alarm := t.alarms.AfterFunc(c.Limit, func() { close(slow) })
		select {
		case <-c.done:
			alarm.Stop()
			return false
		case <-slow:
		}
		switch in := t.cfg.Syscall(thread); in.Kind {
		case caller.Running: // wait again
		case caller.Creation, caller.Restartable, caller.Rename:
			return t.detach(thread, c, in)
		case caller.Other:
			return false
		}
	}
}

func (t *Table) detach(thread uint32, c *call, in caller.Syscall) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if wait.Closed(c.done) || c.pinned || !t.mayRestart(thread) {
		return false
	}
	if c.record = t.journal.add(thread, c.Names[0]); c.record == nil {
		return false
	}
	for _, n := range c.Changed() { // even a call with bare names then begins with a GETATTR
		c.uncache = append(c.uncache, t.cfg.Uncache(n.Dir))
	}
	c.ended = make(chan struct{})
	t.calls[thread] = c
	t.spend(thread)
	go t.supervise(thread, c, in)
	return true
}

// Counting polls keeps a paused machine from reaching the limit.
const (
	abandonPoll  = 100 * time.Millisecond
	runningPolls = 600
)

// supervise abandons a call if its thread leaves the system call without the result.
func (t *Table) supervise(thread uint32, c *call, in caller.Syscall) {
	<-c.done
	tick := time.NewTicker(abandonPoll)
	defer tick.Stop()
	for running := 0; running < runningPolls; {
		select {
		case <-c.ended:
			return
		case <-tick.C:
		}
		if now := t.cfg.Syscall(thread); now.Kind == caller.Running {
			running++
		} else if now != in {
			break
		}
	}
	t.abandon(thread, c)
}

// end removes a detached call that is done. It returns false if that has happened already.
func (t *Table) end(thread uint32, c *call) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.calls[thread] != c {
		return false
	}
	delete(t.calls, thread)
	c.record.free()
	for _, end := range c.uncache {
		end()
	}
	close(c.ended)
	return true
}

func (t *Table) abandon(thread uint32, c *call) {
	if t.end(thread, c) && c.Abandon != nil && c.result.Status.Ok() {
		c.Abandon(c.result)
	}
}

// Abandon waits for a thread's detached change, if it has one, and discards the result.
func (t *Table) Abandon(thread uint32) {
	t.mu.Lock()
	c := t.calls[thread]
	t.mu.Unlock()
	if c != nil {
		<-c.done
		t.abandon(thread, c)
	}
}

// Before returns the inode that a name had before the thread's detached change. With that
// response, the kernel repeats the request. A failed status must be the lookup's, and then ends
// the system call.
func (t *Table) Before(thread uint32, name Name) (a objstore.Attr, st fuse.Status, ok bool) {
	t.mu.Lock()
	c := t.calls[thread]
	t.mu.Unlock()
	if c == nil {
		return a, fuse.OK, false
	}
	i := slices.Index(c.Changed(), name)
	if i < 0 {
		return a, fuse.OK, false
	}
	if <-c.done; c.result.Status == Stale { // the change was not made, and needs the current names
		t.abandon(thread, c)
		return a, fuse.OK, false
	}
	if !c.read {
		return a, c.result.Status, true
	}
	return c.before[i], fuse.OK, true
}
