package restart

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/caller"
	"pillarbox/objstore"
)

const limit = time.Millisecond

// mount fakes the surroundings of a Table.
type mount struct {
	*Table
	journal  Journal
	syscalls sync.Map // thread to Syscall; a rename by default
	uncached atomic.Int32
	paused   atomic.Bool
}

func newMount(t *testing.T) *mount {
	m := &mount{}
	m.Table = NewTable(m.config(), &m.journal)
	t.Cleanup(m.workers.Close)
	return m
}

func (m *mount) config() Config {
	return Config{
		Paused: m.paused.Load,
		Syscall: func(thread uint32) caller.Syscall {
			stored, _ := m.syscalls.Load(thread)
			if in, ok := stored.(caller.Syscall); ok {
				return in
			}
			return caller.Syscall{Kind: caller.Rename}
		},
		Uncache: func(uint64) func() {
			m.uncached.Add(1)
			return func() { m.uncached.Add(-1) }
		},
	}
}

var source, target = Name{1, "a"}, Name{2, "b"}

// slowRename takes a second, and counts its executions and how often it is abandoned.
type slowRename struct{ executed, abandoned atomic.Int32 }

func (r *slowRename) change() Change {
	return Change{
		Key: Key{Names: [2]Name{source, target}}, Limit: limit,
		Read:    func() (Entries, fuse.Status) { return Entries{{Ino: 7, Mode: objstore.ModeRegular}}, fuse.OK },
		Repeats: func(e Entries) bool { return e[0].Ino != 0 },
		Abandon: func(Result) { r.abandoned.Add(1) },
		Execute: func() (res Result) {
			time.Sleep(time.Second)
			res.Out.Fh = uint64(r.executed.Add(1))
			return res
		},
	}
}

func (m *mount) run(t *testing.T, thread uint32, ch Change, want Outcome) Result {
	t.Helper()
	res, got := m.Run(thread, ch)
	if got != want || (res.Status == Stale) != (want == Detached) {
		t.Fatalf("got outcome %d with status %v, want outcome %d", got, res.Status, want)
	}
	return res
}

func (m *mount) wantIdle(t *testing.T) {
	t.Helper()
	if records := m.journal.drain(); !m.Idle() || m.uncached.Load() != 0 || len(records) > 0 {
		t.Errorf("idle: %v, uncached directories: %d, journal: %v", m.Idle(), m.uncached.Load(), records)
	}
}

func TestDetachedChangeRunsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, r, began := newMount(t), &slowRename{}, time.Now()
		m.run(t, 1, r.change(), Detached)
		if took := time.Since(began); took != limit || m.Idle() {
			t.Errorf("the request took %v; idle: %v", took, m.Idle())
		}
		if m.Await(1); r.executed.Load() != 1 {
			t.Error("Await has returned before the change")
		}
		if a, _, ok := m.Before(1, source); !ok || a.Ino != 7 {
			t.Errorf("the source is %v, %v", a.Ino, ok)
		}
		if a, _, ok := m.Before(1, target); !ok || a.Ino != 0 {
			t.Errorf("the target is %v, %v", a.Ino, ok)
		}
		if _, _, ok := m.Before(2, source); ok {
			t.Error("another thread sees the former state")
		}
		if res := m.run(t, 1, r.change(), Repeated); res.Out.Fh != 1 || r.executed.Load() != 1 || r.abandoned.Load() != 0 {
			t.Errorf("got result %d after %d executions", res.Out.Fh, r.executed.Load())
		}
		m.wantIdle(t)
	})
}

// Another host removes the source before Read, and creates it again before Execute.
func TestChangeThatTheKernelWouldNotRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, r := newMount(t), &slowRename{}
		ch := r.change()
		ch.Read = func() (Entries, fuse.Status) { return Entries{}, fuse.OK }
		if res := m.run(t, 1, ch, Executed); res.Out.Fh != 1 {
			t.Errorf("got result %d", res.Out.Fh)
		}
		ch.Read = func() (Entries, fuse.Status) { time.Sleep(time.Second); return Entries{}, fuse.OK }
		m.run(t, 2, ch, Detached)
		if _, _, ok := m.Before(2, source); ok || r.executed.Load() != 1 {
			t.Errorf("the restarted call sees former names: %v; executions: %d", ok, r.executed.Load())
		}
		m.wantIdle(t)
	})
}

func TestThreadsThatCannotRestart(t *testing.T) {
	for name, prepare := range map[string]func(*mount) uint32{
		"in another PID namespace": func(*mount) uint32 { return 0 },
		"in another system call":   func(m *mount) uint32 { m.syscalls.Store(uint32(1), caller.Syscall{}); return 1 },
		"never blocked":            func(m *mount) uint32 { m.syscalls.Store(uint32(1), caller.Syscall{Kind: caller.Running}); return 1 },
		"restarted already":        func(m *mount) uint32 { m.Stale(1); return 1 },
		"before a reload":          func(m *mount) uint32 { m.paused.Store(true); return 1 },
		"with a full journal": func(m *mount) uint32 {
			for m.journal.add(9, target) != nil {
				continue
			}
			return 1
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, r := newMount(t), &slowRename{}
				if res := m.run(t, prepare(m), r.change(), Executed); res.Out.Fh != 1 {
					t.Errorf("got result %d", res.Out.Fh)
				}
			})
		})
	}
}

func TestAbandonedChange(t *testing.T) {
	for name, leave := range map[string]func(*mount){
		"the thread ends":     func(m *mount) { m.syscalls.Store(uint32(1), caller.Syscall{}) },
		"it makes a new call": func(m *mount) { m.syscalls.Store(uint32(1), caller.Syscall{Kind: caller.Rename, Args: "others"}) },
		"it never blocks":     func(m *mount) { m.syscalls.Store(uint32(1), caller.Syscall{Kind: caller.Running}) },
		"its path is gone":    func(m *mount) { m.Abandon(1) },
		"the mount ends":      func(m *mount) { m.Close() },
		"it changes another name": func(m *mount) {
			m.Run(1, Change{Key: Key{Names: [2]Name{{3, "c"}}}, Execute: func() Result { return Result{} }})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, r := newMount(t), &slowRename{}
				m.run(t, 1, r.change(), Detached)
				if time.Sleep(time.Hour); r.abandoned.Load() != 0 {
					t.Fatal("the change was abandoned while its thread was waiting")
				}
				leave(m)
				if time.Sleep(time.Hour); r.abandoned.Load() != 1 {
					t.Errorf("the change was abandoned %d times", r.abandoned.Load())
				}
				m.wantIdle(t)
			})
		})
	}
}

func TestChangesOfOneNameRunInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, r, began := newMount(t), &slowRename{}, time.Now()
		m.run(t, 1, r.change(), Detached)
		m.run(t, 2, r.change(), Detached)
		third := m.run(t, 0, r.change(), Executed)
		first, second := m.run(t, 1, r.change(), Repeated), m.run(t, 2, r.change(), Repeated)
		if got := fmt.Sprint(first.Out.Fh, second.Out.Fh, third.Out.Fh, time.Since(began)); got != "1 2 3 3s" {
			t.Errorf("the positions and the time are %s", got)
		}
	})
}

func TestCrashFailsTheRestartedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t)
		defer m.Close()
		m.run(t, 1, new(slowRename).change(), Detached)
		next := NewTable(m.config(), &m.journal)
		if !next.Interrupted(1, source) || next.Interrupted(2, source) || next.Interrupted(1, target) {
			t.Error("exactly the thread's lookup of its first name must fail")
		}
		if time.Sleep(interruptedFor); next.Interrupted(1, source) {
			t.Error("the name fails for ever")
		}
	})
}

func TestOnlyRenameRestartsLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t)
		m.syscalls.Store(uint32(2), caller.Syscall{Kind: caller.Restartable})
		m.Stale(3)
		for thread, want := range map[uint32]bool{0: false, 1: true, 2: false, 3: false} {
			ctx, end := m.BeginLookup(t.Context(), thread, limit)
			time.Sleep(time.Second)
			if got := ctx.Err() != nil; got != want {
				t.Errorf("thread %d restarts: %v", thread, got)
			}
			end()
		}
		waits := 0
		m.RestartLookup(1, source, func() { waits++ })
		if m.StillStale(1, target) || !m.StillStale(1, source) || m.StillStale(1, source) {
			t.Error("exactly one more lookup of the name must be stale")
		}
		m.Await(1)
		if m.Await(1); waits != 1 {
			t.Errorf("waited %d times", waits)
		}
		m.RestartLookup(4, source, func() {}) // its thread never returns
		time.Sleep(time.Hour)
		m.wantIdle(t)
	})
}

func TestGateHoldsOnlyRenames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t)
		m.syscalls.Store(uint32(2), caller.Syscall{Kind: caller.Restartable})
		g, began := NewGates(m.config()), time.Now()
		time.AfterFunc(time.Second, g.Hold(1, limit))
		g.Pass(1, 1) // the request is not slow yet
		time.Sleep(2 * limit)
		g.Pass(2, 1)
		if g.Pass(1, 2); time.Since(began) != 2*limit || m.uncached.Load() != 1 {
			t.Errorf("others waited until %v, with %d uncached directories", time.Since(began), m.uncached.Load())
		}
		if g.Pass(1, 1); time.Since(began) != time.Second {
			t.Errorf("the rename waited until %v", time.Since(began))
		}
		m.wantIdle(t)
	})
}
