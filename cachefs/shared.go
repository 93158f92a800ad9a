package cachefs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

// A store with several hosts: what others change is told by pushes, and what is
// kept here of it is void from then on. The kernel keeps the pages of files of such
// a store and, for a moment, names and attributes of directories; pushes drop them.

// Kernel is the mount that an FS serves, as far as it must hear of changes that
// did not come from it. Its methods may be called from any goroutine, but not
// from one that serves a request.
type Kernel interface {
	// Drop returns when the kernel has no page of the inode any more.
	Drop(ino objstore.Ino)
	// Stale returns when the kernel keeps no attributes any more that e changed,
	// and says until when it may still show names that e took away. It does not wait.
	Stale(e objstore.Event) (until time.Time)
	// Kept says until when the kernel may show what it was told of a volume while that was lent
	// to this host. It does not wait.
	Kept(v objstore.VolumeID) (until time.Time)
	// Forget has the kernel forget that, and waits for requests that have directories locked. False:
	// it is too much.
	Forget(v objstore.VolumeID) bool
	// Happened lets those know who watch a directory or file. It does not wait.
	Happened(e objstore.Event)
	// Watched tells in which volumes somebody watches something; ok is false if that is not known.
	Watched() (vols map[objstore.VolumeID]struct{}, ok bool)
	// DropDirs returns when a volume's cached directory attributes expire, and a function that drops
	// them earlier. That function returns false if it fails.
	DropDirs(v objstore.VolumeID) (expiry time.Time, drop func() bool)
	// Resized reports the size that another host's change left a file with. It runs
	// after Drop, and the change completes only when it returns.
	Resized(ino objstore.Ino, size uint64)
	// Interrupted reports that events of the volumes may be lost, and that a volume may send
	// no more until its next request. It does not wait.
	Interrupted(vols []objstore.VolumeID)
}

// Leaser is a Store that is served under leases.
type Leaser interface {
	// Leased says whether what is known of a volume may be served.
	Leased(v objstore.VolumeID) bool
	// Loan is the number of the loan by which this host alone knows a volume; 0: others may. It
	// is not over for others before Watcher.Unseen.
	Loan(v objstore.VolumeID) uint64
	// Lost is how often changes of a volume were lost that had been made, and when they last were: the
	// lease was over.
	Lost(v objstore.VolumeID) (times uint64, last time.Time)
	// Pin makes changes with the context fail with Fenced if the lease of now is
	// over before they are made.
	Pin(ctx context.Context, v objstore.VolumeID) context.Context
}

// Leased says whether what was just learned of a volume may be kept for a moment.
func (fs *FS) Leased(v objstore.VolumeID) bool {
	l := fs.shared.leases
	return l == nil || l.Leased(v)
}

// Loan is as in Leaser.
func (fs *FS) Loan(v objstore.VolumeID) uint64 {
	if l := fs.shared.leases; l != nil {
		return l.Loan(v)
	}
	return 0
}

// SetKernel says which mount the FS serves. It is called before the first request.
func (fs *FS) SetKernel(k Kernel) { fs.shared.mount.Store(&k) }

// kernel returns the Kernel, or nil. Invalidations may arrive while it is being set.
func (s *shared) kernel() Kernel {
	if k := s.mount.Load(); k != nil {
		return *k
	}
	return nil
}

// maxVersions is of how many files that are closed the version is remembered.
const maxVersions = 1 << 16

// shared is what an FS knows of a store that others change, too.
type shared struct {
	lockFiles atomic.Pointer[LockFiles]

	mount  atomic.Pointer[Kernel]
	locks  Locker   // nil: a store without locks
	leases Leaser   // nil: a store without leases
	vols   sync.Map // objstore.VolumeID: the minute in which something was asked of it last (int64)

	mu           sync.Mutex // a leaf
	versions     map[objstore.VolumeID]map[objstore.Ino]version
	versionCount int
	dirty        map[objstore.VolumeID]map[*file]struct{}
	dropping     map[objstore.Ino]chan struct{} // of which the kernel may still have pages that are void; closed when it has not
}

// setDirty notes whether a file has something to commit.
func (s *shared) setDirty(f *file, yes bool) {
	if s.kernel() == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	v := f.ino.Volume()
	if !yes {
		if delete(s.dirty[v], f); len(s.dirty[v]) == 0 {
			delete(s.dirty, v)
		}
		return
	}
	if s.dirty == nil {
		s.dirty = map[objstore.VolumeID]map[*file]struct{}{}
	}
	if s.dirty[v] == nil {
		s.dirty[v] = map[*file]struct{}{}
	}
	s.dirty[v][f] = struct{}{}
}

// order commits what was written in a volume before a name in it changes: who
// sees the name on another host, or that a lock file is gone, must see the data,
// as on one host, though nobody closed the file or synced it. Not so what is being synced by the only one who
// has it open: he tells nobody of it before that is done, and others would wait for him with the directory locked.
func (fs *FS) order(ctx context.Context, c objstore.Change) error {
	if fs.shared.kernel() == nil {
		return flushRenamed(ctx, fs, c)
	}
	fs.shared.mu.Lock()
	files := slices.Collect(maps.Keys(fs.shared.dirty[c.Volume()]))
	fs.shared.mu.Unlock()
	for _, f := range files {
		if f.isOrphan() || !mayName(c, f.ino) && f.inSync() || fs.canOvertake(ctx, c, f) {
			continue
		}
		if err := f.flush(ctx, fs.promise()); err != nil {
			return err
		}
	}
	return nil
}

// mayName says whether a change may give an inode a name.
func mayName(c objstore.Change, ino objstore.Ino) bool {
	switch c := c.(type) {
	case objstore.Remove:
		return false
	case objstore.Link:
		return c.Ino == ino
	}
	return true
}

// inSync says whether the only one who has the file open is syncing it.
func (f *file) inSync() bool {
	s := f.fs.table.shard(f.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	return f.users == 1 && f.syncs.Load() > 0
}

// version tells whether a file was written since it was closed.
type version struct {
	mtime int64
	size  uint64
}

func (s *shared) close(ino objstore.Ino, v version) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.versions == nil || s.versionCount >= maxVersions {
		s.versions, s.versionCount = map[objstore.VolumeID]map[objstore.Ino]version{}, 0
	}
	files := s.versions[ino.Volume()]
	if files == nil {
		files = map[objstore.Ino]version{}
		s.versions[ino.Volume()] = files
	}
	if _, known := files[ino]; !known {
		s.versionCount++
	}
	files[ino] = v
}

// forgetVersions makes the next open of each closed file in a volume drop its pages.
func (s *shared) forgetVersions(vol objstore.VolumeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.versionCount -= len(s.versions[vol])
	delete(s.versions, vol)
}

// remember notes something of an inode. When that is known of so many, all else is forgotten.
func remember[V any](m *map[objstore.Ino]V, most int, ino objstore.Ino, v V) {
	if *m == nil || len(*m) >= most {
		*m = map[objstore.Ino]V{}
	}
	(*m)[ino] = v
}

// reopen says whether the pages of a file are still good.
func (s *shared) reopen(ino objstore.Ino, v version) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	before, ok := s.versions[ino.Volume()][ino]
	if ok {
		delete(s.versions[ino.Volume()], ino)
		s.versionCount--
	}
	return ok && before == v
}

// began is when minutes are counted from, which must not jump as the clock may.
var began = time.Now()

func minute() int64 { return int64(time.Since(began) / time.Minute) }

func (fs *FS) touch(v objstore.VolumeID) {
	now := minute()
	if last, ok := fs.shared.vols.Load(v); !ok || last.(int64) != now {
		fs.shared.vols.Store(v, now)
	}
}

// Idle implements client.Watcher.
func (fs *FS) Idle(since time.Duration) (idle []objstore.VolumeID) {
	before := minute() - int64((since+time.Minute-1)/time.Minute)
	old := map[objstore.VolumeID]int64{}
	fs.shared.vols.Range(func(v, last any) bool {
		if last.(int64) < before && v.(objstore.VolumeID) != objstore.RootVolume {
			old[v.(objstore.VolumeID)] = last.(int64)
		}
		return true
	})
	if len(old) == 0 || fs.shared.kernel() == nil {
		return nil
	}
	watched, ok := fs.shared.kernel().Watched()
	if !ok {
		return nil
	}
	for v := range watched {
		delete(old, v)
	}
	for _, v := range fs.table.volumes.list() {
		delete(old, v)
	}
	for v, last := range old {
		if !fs.lockFiles().HoldsIn(v) && fs.shared.vols.CompareAndDelete(v, last) {
			idle = append(idle, v)
			fs.shared.forgetVersions(v)
		}
	}
	return idle
}

// Unseen implements client.Watcher. A request that the kernel has a directory locked for may wait for what waits
// for this: then what was kept ends by itself.
func (fs *FS) Unseen(ctx context.Context, v objstore.VolumeID) error {
	k := fs.shared.kernel()
	if k == nil {
		return nil
	}
	return fs.awaitForgotten(ctx, k.Kept(v), func() bool { return k.Forget(v) })
}

// awaitForgotten returns when forget has succeeded, or the kernel's entries have expired.
func (fs *FS) awaitForgotten(ctx context.Context, expiry time.Time, forget func() bool) error {
	left := time.Until(expiry)
	if left <= 0 {
		return nil
	}
	forgotten := make(chan struct{})
	fs.wg.Go(func() {
		if forget() {
			close(forgotten)
		}
	})
	over := time.NewTimer(left)
	defer over.Stop()
	select {
	case <-forgotten:
	case <-over.C:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", objstore.Unavailable, context.Cause(ctx))
	}
	return nil
}

// Known implements client.Watcher.
func (fs *FS) Known(in func(objstore.VolumeID) bool) (vols []objstore.VolumeID) {
	fs.shared.vols.Range(func(v, _ any) bool {
		if in(v.(objstore.VolumeID)) {
			vols = append(vols, v.(objstore.VolumeID))
		}
		return true
	})
	return vols
}

// Told implements client.Watcher.
func (fs *FS) Told(p objstore.Push, ack func(objstore.Ack)) {
	if fs.answerProbe(p, ack) {
		return
	}
	fs.loseOverridden(p.Events)
	fs.mutable.noteReplaced(p.Events)
	a := objstore.Ack{Seq: p.Seq}
	k := fs.shared.kernel()
	var drop []objstore.Ino
	var shown time.Time
	for _, e := range p.Events {
		if p.Notice {
			break
		}
		switch e.Kind {
		case objstore.Modified:
			drop = append(drop, e.Ino)
			fallthrough
		case objstore.Touched:
			if f := fs.table.get(e.Ino); f != nil {
				f.changedElsewhere()
			}
			if e.Ino.IsVolumeRoot() { // the account's key may have been destroyed
				for _, f := range fs.table.volumes.filesIn(func(v objstore.VolumeID) bool { return v == e.Ino.Volume() }) {
					drop = append(drop, f.ino)
				}
			}
		case objstore.Purged:
			if fs.table.setOrphan(e.Ino, true) {
				a.Busy = append(a.Busy, e.Ino)
			}
		}
		if k == nil {
			continue
		}
		if t := k.Stale(e); t.After(shown) {
			shown = t
		}
	}
	if wait := time.Until(shown); k == nil || len(drop) == 0 && wait <= 0 {
		ack(a)
	} else {
		// The kernel may be busy with a page, for the sake of a request.
		fs.wg.Go(func() {
			for _, ino := range drop {
				k.Drop(ino)
				reportSize(k, ino, p.Attrs)
			}
			time.Sleep(wait)
			ack(a)
		})
	}
	if k != nil {
		for _, e := range p.Events {
			k.Happened(e)
		}
	}
}

// Void implements client.Watcher.
func (fs *FS) Void(in func(objstore.VolumeID) bool, fenced bool) {
	if fenced {
		fs.lockFiles().Lose(func(ino objstore.Ino) bool { return in(ino.Volume()) })
	}
	var drop []objstore.Ino
	for _, f := range fs.table.volumes.filesIn(in) {
		f.changedElsewhere()
		drop = append(drop, f.ino)
		if fenced {
			l := fs.shared.locks
			f.fence(l != nil && l.LostLock(f.ino))
		}
	}
	fs.dropPages(drop...)
}

// closed remembers which version of the file the kernel may have pages of.
func (f *file) closed() {
	f.mu.Lock()
	v, ok := version{f.seen, f.csize}, f.shown && f.loaded && f.fresh == f.changes.Load()
	f.mu.Unlock()
	if ok && f.fs.shared.dropped(f.ino) && f.fs.shared.kernel() != nil {
		f.fs.shared.close(f.ino, v)
	}
}

// changedElsewhere voids what is known of the committed state.
func (f *file) changedElsewhere() {
	f.changes.Add(1)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.invalidate()
}

// checkLease voids what is known of the committed state if others may have
// changed it unheard.
func (f *file) checkLease() {
	if l := f.fs.shared.leases; l != nil && !l.Leased(f.ino.Volume()) {
		f.changedElsewhere()
	}
}

// refresh learns the committed state anew if it was changed elsewhere. It waits
// for no commit: the kernel keeps a page locked while it waits for a read or a
// write, a change elsewhere waits for the page, and a commit for that host.
func (f *file) refresh(ctx context.Context) error {
	for {
		changes := f.changes.Load()
		f.mu.Lock()
		fresh, gen := f.fresh, f.gen
		f.mu.Unlock()
		if fresh >= changes {
			return nil
		}
		a, err := f.fs.store.GetAttr(ctx, f.ino)
		if err != nil {
			return err
		}
		f.mu.Lock()
		if f.fresh < changes && f.gen == gen { // else a commit of ours came between
			f.take(&a)
			f.fresh = changes
		}
		f.mu.Unlock()
	}
}

// learn takes over the committed state after a change past the dirty ranges.
// Under commitMu.
func (f *file) learn(a *objstore.Attr) {
	f.layouts = nil
	f.mu.Lock()
	defer f.mu.Unlock()
	f.take(a)
}

// take makes a the committed state. Under mu.
func (f *file) take(a *objstore.Attr) {
	f.loaded, f.csize, f.size, f.seen = true, a.Size, max(a.Size, f.dirtyEnd()), a.Mtime
	f.invalidate()
}

// dirtyEnd is where what is not committed ends. Under mu.
func (f *file) dirtyEnd() (end uint64) {
	for _, l := range [...]segList{f.dirty, f.flushing} {
		if n := len(l); n > 0 {
			end = max(end, l[n-1].end())
		}
	}
	return end
}

// pin is what a commit of the file is made with: see Leaser.
func (f *file) pin(ctx context.Context) context.Context {
	if l := f.fs.shared.leases; l != nil {
		return l.Pin(ctx, f.ino.Volume())
	}
	return ctx
}

// NoKernel is the Kernel of a program that has no mount, and so caches nothing above the FS.
type NoKernel struct{}

// Drop implements Kernel.
func (NoKernel) Drop(objstore.Ino) {}

// Stale implements Kernel.
func (NoKernel) Stale(objstore.Event) (until time.Time) { return until }

// Kept implements Kernel.
func (NoKernel) Kept(objstore.VolumeID) (until time.Time) { return until }

// Forget implements Kernel.
func (NoKernel) Forget(objstore.VolumeID) bool { return true }

// Happened implements Kernel.
func (NoKernel) Happened(objstore.Event) {}

// Watched implements Kernel.
func (NoKernel) Watched() (map[objstore.VolumeID]struct{}, bool) { return nil, true }

// DropDirs implements Kernel.
func (NoKernel) DropDirs(objstore.VolumeID) (expiry time.Time, drop func() bool) {
	return expiry, func() bool { return true }
}

// Resized implements Kernel.
func (NoKernel) Resized(objstore.Ino, uint64) {}

// Interrupted implements Kernel.
func (NoKernel) Interrupted([]objstore.VolumeID) {}
