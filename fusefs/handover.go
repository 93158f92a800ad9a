package fusefs

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/cachefs"
	"pillarbox/fusefs/caller"
	"pillarbox/fusefs/internal/conn"
	"pillarbox/fusefs/internal/inotify"
	"pillarbox/fusefs/internal/journal"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// State is what a paused mount passes to Attach, besides its Connection. It crosses
// releases as JSON.
type State struct {
	Requests [][]byte    `json:"requests"` // read from the device, and unanswered
	Owners   []LockOwner `json:"owners"`
	Events   []order     `json:"events"` // that inotify watches have not received
}

// order keeps the type of State.Events in this package.
type order inotify.Order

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
	j, err := journal.Map(c.Journal)
	if err != nil {
		return nil, err
	}
	handles, _ := j.List()
	inos := make([]objstore.Ino, len(handles))
	for i, r := range handles {
		inos[i] = r.Inode()
	}
	return inos, j.Unmap()
}

// Attach takes over the mount of another process. State is nil if that process has crashed.
// The mount is paused until Resume, and owns c from now on.
func Attach(point string, fs *cachefs.FS, o Options, c *Connection, state *State) (*Mounted, error) {
	m, err := newMounted(point, fs, o.withDefaults(), c, caller.Proc{}, state == nil)
	if err != nil {
		return nil, err
	}
	r := m.raw
	if m.cluster != nil {
		m.cluster.Inherit()
		r.events.Inherit()
	}
	if err := m.reopenFiles(); err != nil {
		return nil, err
	}
	if state == nil {
		return m, nil
	}
	m.service.Enqueue(state.Requests...)
	for _, o := range state.Owners {
		if err := r.owners.add(r.ctx, o.Node, o.Handle, o.Owner); err != nil {
			return nil, err
		}
	}
	for _, o := range state.Events {
		r.events.Add(inotify.Order(o).Event())
	}
	return m, nil
}

func (m *Mounted) reopenFiles() error {
	r, t := m.raw, &m.raw.handles
	handles, files := t.journal.List()
	for _, rec := range handles {
		h, err := r.fs.Reopen(rec.Inode(), cachefs.HandleState{
			Failed: rec.Has(journal.Failed), Untold: rec.Has(journal.Untold), New: rec.Has(journal.New),
			ControlFile: rec.Has(journal.ControlFile), MapLog: rec.Has(journal.MapLog),
		})
		if err != nil {
			return err
		}
		if !t.insert(h, rec, files[rec.Inode()]) {
			return errors.New("too many files are open")
		}
		t.files[rec.Inode()].size.Inherit()
		if rec.IsTracked() {
			r.guard.Track(&t.m[rec.Handle].File, rec.Thread())
		}
		if r.followsMapLog(rec) {
			r.mapLogs.Inherit(rec.Thread(), &t.m[rec.Handle].File)
		}
		if rec.Has(journal.MapLocked) {
			r.guard.InheritMapLock(rec.Thread(), &t.m[rec.Handle].File)
		}
		if rec.Has(journal.Writable) {
			r.writers.opened(unix.O_WRONLY)
		}
	}
	for ino, rec := range files {
		if t.files[ino] == nil { // its last handle was being released
			t.journal.Remove(rec)
		}
	}
	return nil
}

// Crashes returns how often the mount's process has crashed.
func (m *Mounted) Crashes() uint32 { return m.raw.handles.journal.Crashes }

// Resume serves a paused mount. It first executes the given requests, which another
// process has read from the device.
func (m *Mounted) Resume(requests ...[]byte) error {
	m.service.Enqueue(requests...)
	if m.crashed {
		m.crashed = false
		m.recover()
	}
	m.raw.handles.journal.AfterRefusal(m.fenceControlFiles)
	return m.service.Resume()
}

// fenceControlFiles follows requests that the kernel or the supervisor has failed. Their callers are
// unknown and were not kicked. Dovecot would continue with an index in memory that differs from its files.
func (m *Mounted) fenceControlFiles() {
	for _, h := range m.raw.handles.m {
		if h.record.Has(journal.ControlFile) {
			h.Fence()
		}
	}
}

// recover drops what the kernel has cached of changes that the crash may have lost.
func (m *Mounted) recover() {
	r := m.raw
	var failed []objstore.Ino
	for _, h := range r.handles.m {
		r.cache.DropAttrs(h.Ino())
		if h.Fenced() {
			failed = append(failed, h.Ino())
		}
	}
	if !conn.CanResend(m.conn.Init) {
		m.fenceControlFiles()
	}
	r.fs.Recover()
	r.guard.Recover(r.ctx)
	if r.shared {
		return // the FS drops the pages, and names expire within a second
	}
	go func() {
		for _, ino := range failed {
			r.cache.DropPages(ino, 0, 0)
		}
		if err := m.notifier.DropUnusedNames(m.point, m.conn.Dev); err != nil {
			r.log.Warn("cannot drop the kernel's cached names; a name that changed during the crash may look unchanged", "err", err)
		}
	}()
}

// ErrStopped means that a mount could not serve again after an attempt to pause it.
var ErrStopped = conn.ErrStopped

// Pause stops serving, so that another process can Attach. When no request is in progress,
// it calls commit, which must store all buffered changes. After an error the mount serves
// as before, except for ErrStopped.
//
// A request can wait for another host, which in turn waits for a request that is not read
// any more. Pause therefore makes short attempts, and serves in between, until ctx ends.
// It returns the time at which the mount stopped reading requests.
func (m *Mounted) Pause(ctx context.Context, commit func(context.Context) error) (since time.Time, _ error) {
	return m.service.Pause(ctx, commit)
}

// Handover returns the state of a paused mount, and completes its journal. Suspend the store
// first, because other hosts' changes arrive until then.
func (m *Mounted) Handover() *State {
	r, s := m.raw, &State{Requests: m.service.Unanswered()}
	for node, owners := range r.owners.nodes {
		for fh, set := range owners.of {
			for owner := range set {
				s.Owners = append(s.Owners, LockOwner{node, fh, owner})
			}
		}
	}
	for _, o := range r.events.Pending() {
		s.Events = append(s.Events, order(o))
	}
	for _, h := range r.handles.m {
		state := h.State()
		for flag, set := range map[uint64]bool{journal.Failed: state.Failed, journal.Untold: state.Untold, journal.New: state.New} {
			if set {
				h.record.Set(flag)
			} else {
				h.record.Clear(flag)
			}
		}
		h.file.record.Clear(journal.Dirty)
	}
	return s
}

// CountUncommitted adds to the number of a volume's changes that are acknowledged and not
// committed. The store calls it before it acknowledges.
func (m *Mounted) CountUncommitted(v objstore.VolumeID, n int) {
	m.raw.handles.journal.Volume(v).CountUncommitted(n)
}
