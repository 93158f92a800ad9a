package fusefs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/cachefs"
	"pillarbox/internal/core/caller"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

const (
	// firstPause is how long the first attempt to pause may take. Each further one has twice
	// as long, up to longestPause.
	firstPause   = time.Second
	longestPause = 4 * time.Second
	// pauseInterval is how long the mount serves between attempts.
	pauseInterval = 200 * time.Millisecond
	// stallsPerPause divides an attempt's time to give how long a notification may block.
	stallsPerPause = 20
)

// State is what a paused mount passes to Attach, besides its Connection. It crosses
// releases as JSON.
type State struct {
	Requests [][]byte    `json:"requests"` // read from the device, and unanswered
	Owners   []LockOwner `json:"owners"`
	Events   []order     `json:"events"` // that inotify watches have not received
}

// LockOwner records that an owner has locked a file through a handle.
type LockOwner struct {
	Node   uint64      `json:"node"`
	Handle uint64      `json:"handle"`
	Owner  locks.Owner `json:"owner"`
}

// Connection returns the mount's connection. The mount closes it when it ends.
func (m *Mounted) Connection() *Connection { return m.conn }

// OpenInodes lists the files that are open in the mount.
func (c *Connection) OpenInodes() ([]objstore.Ino, error) {
	j, err := mapJournal(c.Journal)
	if err != nil {
		return nil, err
	}
	handles, _ := j.list()
	inos := make([]objstore.Ino, len(handles))
	for i, r := range handles {
		inos[i] = r.inode()
	}
	return inos, j.unmap()
}

// Attach takes over the mount of another process. State is nil if that process has crashed.
// The mount is paused until Resume, and owns c from now on.
func Attach(point string, fs *cachefs.FS, o Options, c *Connection, state *State) (*Mounted, error) {
	m, err := newMounted(point, fs, o.withDefaults(), c, caller.Proc{}, state == nil)
	if err != nil {
		return nil, err
	}
	r := m.raw
	if r.shared {
		r.shown.unknownUntil = time.Now().Add(r.dirTimeout + onTheWay)
		if m.events != nil {
			m.events.gaps.add(append(r.handles.journal.watches.volumes(), objstore.RootVolume)...)
		}
	}
	if err := r.reopenFiles(); err != nil {
		return nil, err
	}
	if state == nil {
		return m, nil
	}
	m.requests = state.Requests
	for _, o := range state.Owners {
		if err := r.owners.add(r.ctx, o.Node, o.Handle, o.Owner); err != nil {
			return nil, err
		}
	}
	if m.events != nil {
		for _, o := range state.Events {
			m.events.add(o.event())
		}
	}
	return m, nil
}

func (r *raw) reopenFiles() error {
	t := &r.handles
	handles, files := t.journal.list()
	for _, rec := range handles {
		h, err := r.fs.Reopen(rec.inode(), cachefs.HandleState{Untold: rec.has(flagUntold), New: rec.has(flagNew)})
		if err != nil {
			return err
		}
		if !t.insert(h, rec, files[rec.inode()]) {
			return errors.New("too many files are open")
		}
		t.files[rec.inode()].size.inherit()
		if r.shared && (rec.has(flagWritable) || rec.thread() != 0) {
			r.guard.Track(&t.m[rec.handle].File, rec.thread())
		}
		if rec.has(flagWritable) {
			r.writers.opened(unix.O_WRONLY)
		}
	}
	for ino, rec := range files {
		if t.files[ino] == nil { // its last handle was being released
			t.journal.remove(rec)
		}
	}
	return nil
}

// Crashes returns how often the mount's process has crashed.
func (m *Mounted) Crashes() uint32 { return m.raw.handles.journal.crashes }

// Resume serves a paused mount. It first executes the given requests, which another
// process has read from the device.
func (m *Mounted) Resume(requests ...[]byte) error {
	m.requests = append(m.requests, requests...)
	m.raw.leaving.Store(false)
	if m.crashed {
		m.crashed = false
		m.recover()
	}
	if err := m.serve(); err != nil {
		return err
	}
	if m.events != nil {
		m.events.start()
	}
	return nil
}

// recover drops what the kernel has cached of changes that the crash may have lost.
func (m *Mounted) recover() {
	r := m.raw
	var failed []uint64
	for _, h := range r.handles.m {
		r.notifier.InodeNotify(uint64(h.Ino()), -1, 0)
		if h.Failed {
			failed = append(failed, uint64(h.Ino()))
		}
	}
	r.fs.Recover()
	r.guard.Recover(r.ctx)
	if r.shared {
		return // the FS drops the pages, and names expire within a second
	}
	go func() {
		for _, node := range failed {
			r.notifier.InodeNotify(node, 0, 0)
		}
		r.notifier.enter()
		defer r.notifier.leave()
		if err := dropUnusedNames(m.point, m.conn.Dev); err != nil {
			r.log.Warn("cannot drop the kernel's cached names; a name that changed during the crash may look unchanged", "err", err)
		}
	}()
}

// dropUnusedNames reconfigures the mount without a change, which empties its dentry cache.
func dropUnusedNames(point string, dev uint64) error {
	if found, err := Device(point); err != nil || found != dev {
		return errors.Join(fmt.Errorf("the mount is no longer at %s", point), err)
	}
	fd, err := unix.Fspick(unix.AT_FDCWD, point, unix.FSPICK_CLOEXEC)
	if err != nil {
		return err
	}
	return errors.Join(unix.FsconfigReconfigure(fd), unix.Close(fd))
}

func (m *Mounted) serve() (err error) {
	m.runs = slices.DeleteFunc(m.runs, func(n *run) bool {
		select {
		case <-n.stopped:
			m.requests = append(m.requests, n.takeParked()...)
			return true
		default:
			return false
		}
	})
	n, err := startRun(m.raw, m.conn, m.opt, m.requests, m.unmounted)
	if err != nil {
		return err
	}
	m.runs, m.requests = append(m.runs, n), nil
	m.raw.notifier.resume()
	return nil
}

// ErrStopped means that a mount could not serve again after an attempt to pause it.
var ErrStopped = errors.New("the mount has stopped serving")

// Pause stops serving, so that another process can Attach. When no request is in progress,
// it calls commit, which must store all buffered changes. After an error the mount serves
// as before, except for ErrStopped.
//
// A request can wait for another host, which in turn waits for a request that is not read
// any more. Pause therefore makes short attempts, and serves in between, until ctx ends.
// It returns the time at which the mount stopped reading requests.
func (m *Mounted) Pause(ctx context.Context, commit func(context.Context) error) (since time.Time, _ error) {
	if err := commit(m.raw.ctx); err != nil { // shortens the pause, and detects an outage
		return since, err
	}
	m.raw.leaving.Store(true)
	if m.events != nil {
		m.events.pause()
	}
	time.Sleep(time.Until(m.raw.kept.until()))
	committing := make(chan struct{}, 1)
	for limit := firstPause; ; limit = min(2*limit, longestPause) {
		since = time.Now()
		err := m.runs[len(m.runs)-1].stop()
		if err == nil {
			if err = m.awaitIdle(ctx, limit, committing, commit); err == nil {
				return since, nil
			}
			if failed := m.serve(); failed != nil {
				return since, fmt.Errorf("%w: %w", ErrStopped, failed)
			}
		}
		if m.events != nil { // another host may be waiting for the helper
			m.events.start()
		}
		if !errors.Is(err, errBusy) || ctx.Err() != nil {
			m.raw.leaving.Store(false)
			return since, err
		}
		time.Sleep(pauseInterval)
		m.awaitStalledRequests(ctx)
		if m.events != nil {
			m.events.pause()
		}
	}
}

// awaitStalledRequests serves as usual until the requests that outlasted an attempt to pause have
// ended, or ctx has. An earlier attempt would only stop the other accounts.
func (m *Mounted) awaitStalledRequests(ctx context.Context) {
	for _, n := range m.runs[:len(m.runs)-1] {
		select {
		case <-n.stopped:
			continue
		default:
		}
		m.raw.leaving.Store(false)
		_ = wait.For(ctx, n.stopped) // the last attempt reports the cause
		m.raw.leaving.Store(true)
		time.Sleep(time.Until(m.raw.kept.until()))
	}
}

var errBusy = errors.New("requests in progress did not finish in time")

func (m *Mounted) awaitIdle(ctx context.Context, limit time.Duration, committing chan struct{}, commit func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), limit, errBusy)
	defer cancel()
	// A notification can wait for a page whose READ or WRITE is not read any more. Only
	// serving again ends that wait, so the attempt ends early.
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	go func() {
		if m.raw.notifier.stalls(ctx, limit/stallsPerPause) {
			giveUp(errBusy)
		}
	}()
	for _, n := range m.runs {
		if err := wait.For(ctx, n.stopped); err != nil {
			return err
		}
	}
	if !m.raw.restarts.Idle() { // its thread must receive the result from this process
		return errBusy
	}
	// A commit is not cancelled, because its outcome would be unknown.
	var failed error
	committed := make(chan struct{})
	go func() {
		committing <- struct{}{}
		failed = commit(m.raw.ctx)
		<-committing
		close(committed)
	}()
	if err := wait.For(ctx, committed); err != nil {
		return err
	}
	if failed != nil {
		return failed
	}
	return m.raw.notifier.pause(ctx)
}

// Handover returns the state of a paused mount, and completes its journal. Suspend the store
// first, because other hosts' changes arrive until then.
func (m *Mounted) Handover() *State {
	r, s := m.raw, &State{Requests: m.requests}
	for _, n := range m.runs {
		s.Requests = append(s.Requests, n.takeParked()...)
	}
	for node, owners := range r.owners.nodes {
		for fh, set := range owners.of {
			for owner := range set {
				s.Owners = append(s.Owners, LockOwner{node, fh, owner})
			}
		}
	}
	if m.events != nil {
		for _, e := range m.events.queue.Pending() {
			s.Events = append(s.Events, orderOf(m.conn.Dev, e))
		}
	}
	for _, h := range r.handles.m {
		state := h.State()
		for flag, set := range map[uint64]bool{flagFailed: h.Failed || state.Failed, flagUntold: state.Untold, flagNew: state.New} {
			if set {
				h.record.flags.Or(flag)
			} else {
				h.record.flags.And(^flag)
			}
		}
		h.file.record.flags.And(^uint64(flagUnsynced))
	}
	return s
}
