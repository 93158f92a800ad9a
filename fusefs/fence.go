package fusefs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/cachefs"
	"pillarbox/fusefs/internal/dotlock"
	"pillarbox/fusefs/internal/kick"
	"pillarbox/fusefs/internal/restart"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// A process with a fenced handle has an outdated view of the file, and may believe that it holds a
// lock. cachefs refuses the handle's operations. This file covers the requests that carry no
// handle. See "Fenced processes" in docs/design/fuse.md.

// fenceTable tracks the handles of a cluster's mount that can write or have taken a lock.
type fenceTable struct {
	mu      sync.RWMutex // a leaf
	tracked map[objstore.VolumeID]int
	fenced  map[objstore.VolumeID][]*handle // a slice is replaced, never changed
	users   map[volumeUser]int              // the number of tracked handles
}

type volumeUser struct {
	thread uint32
	vol    objstore.VolumeID
}

func newFenceTable() fenceTable {
	return fenceTable{tracked: map[objstore.VolumeID]int{}, fenced: map[objstore.VolumeID][]*handle{}, users: map[volumeUser]int{}}
}

// track attributes a handle to a thread's process. Only the first call for a handle counts.
func (t *fenceTable) track(h *handle, thread uint32) {
	if h.tracked.Swap(true) {
		return
	}
	h.record.setThread(thread)
	v := h.Ino().Volume()
	t.mu.Lock()
	t.tracked[v]++
	h.thread = thread
	t.countUser(h, 1)
	t.mu.Unlock()
	fence := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.fenced[v] = append(slices.Clip(t.fenced[v]), h)
	}
	if h.failed {
		fence()
	} else {
		h.FenceOnRollback(fence)
	}
}

// countUser needs mu.
func (t *fenceTable) countUser(h *handle, n int) {
	for _, u := range [...]volumeUser{{h.thread, h.Ino().Volume()}, {h.thread, objstore.RootVolume}} {
		if t.users[u] += n; t.users[u] == 0 {
			delete(t.users, u)
		}
	}
}

// uses reports whether a thread has a tracked handle in a volume. Every handle also counts for the
// root volume, which has the path to its file.
func (t *fenceTable) uses(thread uint32, v objstore.VolumeID) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.users[volumeUser{thread, v}] > 0
}

// in returns a volume's fenced handles, and whether it has any tracked ones.
func (t *fenceTable) in(v objstore.VolumeID) (fenced []*handle, tracked bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.fenced[v], t.tracked[v] > 0
}

// covers reports whether a file has a fenced handle.
func (t *fenceTable) covers(ino objstore.Ino) bool {
	fenced, _ := t.in(ino.Volume())
	return slices.ContainsFunc(fenced, func(h *handle) bool { return h.Ino() == ino })
}

// closed lifts the fence of a process at its close(2), because RELEASE may follow its next call.
// The close of a child's copy does not count.
func (t *fenceTable) closed(h *handle, thread uint32) {
	if fenced, _ := t.in(h.Ino().Volume()); slices.Contains(fenced, h) && dotlock.ActsFor(h.thread, thread) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.lift(h)
	}
}

// released must follow h.Release.
func (t *fenceTable) released(h *handle) {
	if !h.tracked.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lift(h)
	t.countUser(h, -1)
	v := h.Ino().Volume()
	if t.tracked[v]--; t.tracked[v] == 0 {
		delete(t.tracked, v)
	}
}

// lift needs mu.
func (t *fenceTable) lift(h *handle) {
	v := h.Ino().Volume()
	if rest := slices.DeleteFunc(slices.Clone(t.fenced[v]), func(other *handle) bool { return other == h }); len(rest) > 0 {
		t.fenced[v] = rest
	} else {
		delete(t.fenced, v)
	}
}

// check fails if the thread's process has a fenced handle of a matching file in the volume. It
// lets threads outside the mount's PID namespace pass, or one idle process would stop them all.
func (t *fenceTable) check(thread uint32, v objstore.VolumeID, match func(objstore.Ino) bool) error {
	fenced, _ := t.in(v)
	for _, h := range fenced {
		if thread != 0 && match(h.Ino()) && dotlock.ActsFor(thread, h.thread) {
			return fmt.Errorf("process %d must close inode %v, whose locks or changes were lost: %w", h.thread, h.Ino(), objstore.Fenced)
		}
	}
	return nil
}

// guardName returns the context for removing or replacing a name. A fenced process may do that
// only to lock files and to Maildir messages, which need no lock. A barred one is limited to its own messages.
func (r *raw) guardName(thread uint32, dir objstore.Ino, name string) (context.Context, error) {
	v := dir.Volume()
	kicked := r.kicked.Check(thread, v)
	if _, tracked := r.fences.in(v); !tracked && kicked == nil || strings.HasSuffix(name, "lock") {
		return r.ctx, nil
	}
	pinned := r.fs.Pin(r.ctx, v) // first, because only this change may reveal that the lease has ended
	fenced := cmp.Or(kicked, r.fences.check(thread, v, anyFile))
	if fenced == nil {
		return pinned, nil
	}
	switch part, err := r.fs.NameAmong(r.ctx, dir, "tmp", "new", "cur"); {
	case err != nil || part == "tmp":
		return r.ctx, err
	case part != "" && (kicked == nil || r.mayRollBack(thread, dir, name)):
		return r.ctx, nil
	}
	return nil, fenced
}

// mayRollBack reports whether a message can be a barred process's own delivery or copy. The process
// must change no other message, because it may match other hosts' index records to the wrong files.
func (r *raw) mayRollBack(thread uint32, dir objstore.Ino, name string) bool {
	if kick.HasNamed(thread, name) {
		return true
	}
	a, err := r.fs.Lookup(r.ctx, dir, name)
	return err == nil && a.Nlink > 1 // a copy is a link, and keeps the original's name
}

// guardData returns the context for changing a file's data.
func (r *raw) guardData(thread uint32, ino objstore.Ino) (context.Context, error) {
	if err := r.kicked.Check(thread, ino.Volume()); err != nil {
		return nil, err
	}
	return r.dotlocks.GuardFile(r.ctx, thread, ino)
}

// fenceStatus is status, and kicks a caller that has lost a lock or a change.
func (r *raw) fenceStatus(op op, in *fuse.InHeader, err error) fuse.Status {
	if errors.Is(err, objstore.Fenced) || errors.Is(err, cachefs.ErrLost) {
		r.kick(in)
	}
	return r.status(op, in, err)
}

// endSession kicks a Dovecot session whose request has failed in an outage, if it has an index of
// that account open. After a failed refresh of its folder, the session would acknowledge STORE and
// MOVE without executing them.
func (r *raw) endSession(in *fuse.InHeader) {
	if r.fences.uses(in.Pid, objstore.Ino(in.NodeId).Volume()) && kick.IsSession(in.Pid) {
		r.kick(in)
	}
}

// readFenced handles a read that a fence has refused. Dovecot maps its indexes, and would die of
// SIGBUS before it has acknowledged the recipients that it has served. Once it is barred it can damage
// no index and expunge no other mail, so it receives the file's current contents.
// Other programs receive the refusal.
func (r *raw) readFenced(in *fuse.ReadIn, buf []byte, refusal error) (int, error) {
	ino := objstore.Ino(in.NodeId)
	r.kick(&in.InHeader)
	if barred := r.kicked.Check(in.Pid, ino.Volume()) != nil; !barred {
		return 0, refusal
	}
	h, err := r.fs.Open(r.ctx, ino)
	if err != nil {
		return 0, refusal // Dovecot must not take the file for deleted
	}
	defer h.Release()
	return h.Read(r.ctx, buf, in.Offset)
}

// hasLostLock reports whether a process has a fenced handle in a volume, or has lost the lock of a UID list there.
func (r *raw) hasLostLock(thread uint32, v objstore.VolumeID) bool {
	return r.fences.check(thread, v, anyFile) != nil || r.dotlocks.HasLost(thread, v, maildir.UIDListLock)
}

func anyFile(objstore.Ino) bool { return true }

func (r *raw) kick(in *fuse.InHeader) {
	if r.kicked.Kick(r.log, in.Pid, objstore.Ino(in.NodeId).Volume()) {
		r.dotlocks.Killed(in.Pid)
	}
}

// closeFailed gives up the lock files that the caller would leave behind. Dovecot can crash on a
// fenced file, and other hosts cannot see that its process is gone.
func (r *raw) closeFailed(in *fuse.InHeader) {
	r.dotlocks.CloseFailed(in.Pid, objstore.Ino(in.NodeId))
	if kick.IsExitingDovecot(in.Pid) {
		r.dotlocks.Killed(in.Pid)
	}
}

// guardStat hides a file's new size from a fenced process. The kernel would serve it the pages
// that other processes have read, and it would take them for damaged.
func (r *raw) guardStat(in *fuse.GetAttrIn) fuse.Status {
	ino := objstore.Ino(in.NodeId)
	if !r.fences.covers(ino) {
		return fuse.OK
	}
	if in.Flags()&fuse.FUSE_GETATTR_FH != 0 { // a read or a seek has reached the end
		if h := r.handles.find(in.Fh()); h != nil && h.unusable() {
			return r.fenceStatus(opRead, &in.InHeader, objstore.Fenced)
		}
		return fuse.OK
	}
	err := r.fences.check(in.Pid, ino.Volume(), func(other objstore.Ino) bool { return other == ino })
	if err == nil || restart.SyscallOf(in.Pid).Kind != restart.Other { // such as the permission check of an open
		return fuse.OK
	}
	return r.fenceStatus(opGetAttr, &in.InHeader, err)
}
