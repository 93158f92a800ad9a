package fusefs

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
)

// kernel tells the kernel what other hosts did.
type kernel struct {
	server *notifier
	events *events // may be nil
	shown  *shown
	kept   *kept
	dirs   *keptDirs
	access *accessClock

	resized func(objstore.Ino, uint64)
	moved   func(objstore.Event) time.Time
	written func(objstore.Ino, writeSource)
}

// Resized implements cachefs.SizeKeeper.
func (k kernel) Resized(ino objstore.Ino, size uint64) { k.resized(ino, size) }

// Drop implements cachefs.Kernel. An inode that the kernel does not know is no
// failure; anything else is the end of the mount.
func (k kernel) Drop(ino objstore.Ino) { k.server.InodeNotify(uint64(ino), 0, 0) }

// Stale implements cachefs.Kernel.
func (k kernel) Stale(e objstore.Event) (until time.Time) {
	if e.Kind == objstore.Touched && e.Type == objstore.ModeDir {
		k.access.advance(e.Ino)
	}
	changed := []objstore.Ino{e.Dir, e.NewDir}
	if e.Type != objstore.ModeRegular {
		changed = append(changed, e.Ino)
	}
	for _, ino := range changed {
		if ino != 0 {
			k.server.InodeNotify(uint64(ino), -1, 0)
		}
	}
	if !e.UnnamesDir() {
		return until
	}
	until = k.shown.until(dirName{e.Dir, e.Name})
	if t := k.shown.until(dirName{e.NewDir, e.NewName}); t.After(until) {
		until = t
	}
	if t := k.moved(e); t.After(until) {
		until = t
	}
	return until
}

// Kept implements cachefs.Kernel.
func (k kernel) Kept(v objstore.VolumeID) (until time.Time) { return k.kept.expiry(v) }

// Forget implements cachefs.Kernel. Names come first: the kernel waits for who looks one up in the same
// directory, after which it knows the inodes that it has been told of.
func (k kernel) Forget(v objstore.VolumeID) bool { return k.forget(k.kept, v) }

func (k kernel) forget(table *kept, v objstore.VolumeID) bool {
	names, inos, all := table.list(v)
	if !all {
		return false
	}
	for _, n := range names { // what the kernel does not know is no failure
		k.server.EntryNotify(uint64(n.dir), n.name)
	}
	for _, ino := range inos {
		k.server.InodeNotify(uint64(ino), -1, 0)
	}
	return true
}

// Change begins a change of names in directories a and b that does not come by
// the mount. What it returns is called with what happened when it is made, or with
// nothing: from then on the mount shows it.
func (m *Mounted) Change(a, b objstore.Ino) func(...objstore.Event) {
	end := m.raw.dirs.change(uint64(a), uint64(b))
	return func(list ...objstore.Event) {
		end()
		for _, e := range list {
			// Names and inodes that the kernel does not know are no failure.
			m.raw.notifier.EntryNotify(uint64(e.Dir), e.Name)
			m.raw.notifier.InodeNotify(uint64(e.Dir), 0, 0)
			if e.NewDir != 0 {
				m.raw.notifier.EntryNotify(uint64(e.NewDir), e.NewName)
				m.raw.notifier.InodeNotify(uint64(e.NewDir), 0, 0)
			}
			if e.Ino != 0 {
				m.raw.notifier.InodeNotify(uint64(e.Ino), -1, 0)
			}
			if m.events != nil {
				m.events.add(e)
			}
		}
	}
}

// Watched implements cachefs.Kernel.
func (k kernel) Watched() (vols map[objstore.VolumeID]struct{}, ok bool) {
	if k.events == nil {
		return nil, true
	}
	w := k.events.scanner.ScanTwice()
	vols = map[objstore.VolumeID]struct{}{}
	for vol := range w.Inodes {
		vols[vol] = struct{}{}
	}
	return vols, w.Complete
}

// Interrupted implements cachefs.WatchKeeper.
func (k kernel) Interrupted(vols []objstore.VolumeID) {
	if k.events != nil {
		k.events.gaps.add(vols...)
	}
}

// Happened implements cachefs.Kernel.
func (k kernel) Happened(e objstore.Event) {
	if e.Kind == objstore.Modified {
		k.written(e.Ino, otherHost)
	}
	if k.events != nil {
		k.events.add(e)
	}
}

// shown notes until when the kernel may show what it was told to keep for a time.
// To void a name the kernel waits for the directory it is in, which may be busy with a
// request that waits for another host, which waits for the name: so names end by themselves, and who
// changes something waits for that. It happens when somebody renames or removes a mailbox that
// is in use elsewhere, or is the second host to ask for something of an account that is in use.
type shown struct {
	mu    sync.Mutex // a leaf
	ends  map[dirName]time.Time
	prune int // at how many those that are over are dropped

	unknownUntil time.Time // the kernel may show any name that an earlier process gave it
}

type dirName struct {
	dir  objstore.Ino
	name string
}

// kept notes what the kernel was told to keep for lentTimeout, by volume.
type kept struct {
	mu    sync.Mutex // a leaf
	vols  map[objstore.VolumeID]*keptVolume
	prune int // at how many volumes those that are over are dropped
}

// keptVolume is what was noted of a volume for as long as the kernel may have it, and what was before that.
type keptVolume struct {
	since, until time.Time
	names        map[dirName]struct{}
	inos         map[objstore.Ino]struct{}
	before       *keptVolume
}

// keptMost is how many names or inodes of a volume are noted; with more it is waited until all is over.
const keptMost = 4096

func (k *kept) add(vol objstore.VolumeID, keptTime time.Duration, note func(*keptVolume)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	if len(k.vols) >= k.prune {
		maps.DeleteFunc(k.vols, func(_ objstore.VolumeID, v *keptVolume) bool { return v.until.Before(now) })
		k.prune = max(1024, 2*len(k.vols))
	}
	v := k.vols[vol]
	if v == nil || now.Sub(v.since) > keptTime {
		if v != nil {
			v.before = nil // is over
		}
		v = &keptVolume{since: now, names: map[dirName]struct{}{}, inos: map[objstore.Ino]struct{}{}, before: v}
		if k.vols == nil {
			k.vols = map[objstore.VolumeID]*keptVolume{}
		}
		k.vols[vol] = v
	}
	if v.until = now.Add(keptTime); !v.many() {
		note(v)
	}
}

// expiry is when everything noted of a volume has expired.
func (k *kept) expiry(vol objstore.VolumeID) (until time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if of := k.vols[vol]; of != nil {
		until = of.until
	}
	return until
}

// until is when everything noted so far has expired.
func (k *kept) until() (until time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, v := range k.vols {
		if v.until.After(until) {
			until = v.until
		}
	}
	return until
}

// list is what the kernel may have of a volume; all is false if that is not known.
func (k *kept) list(vol objstore.VolumeID) (names []dirName, inos []objstore.Ino, all bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for v := k.vols[vol]; v != nil && time.Now().Before(v.until); v = v.before {
		if v.many() {
			return nil, nil, false
		}
		names, inos = slices.AppendSeq(names, maps.Keys(v.names)), slices.AppendSeq(inos, maps.Keys(v.inos))
	}
	return names, inos, true
}

func (v *keptVolume) many() bool { return len(v.names) > keptMost || len(v.inos) > keptMost }

// lentTimeout is how long the kernel keeps names and attributes of a volume that is lent to this
// host, unless it is told to forget them before.
const lentTimeout = 250 * time.Millisecond

// onTheWay is how long a reply may take from being made to being kept.
const onTheWay = time.Second

func (s *shown) add(what dirName, keep time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if len(s.ends) >= s.prune {
		maps.DeleteFunc(s.ends, func(_ dirName, until time.Time) bool { return until.Before(now) })
		s.prune = max(1024, 2*len(s.ends))
	}
	if s.ends == nil {
		s.ends = map[dirName]time.Time{}
	}
	s.ends[what] = now.Add(keep + onTheWay)
}

// moved notes that what the kernel may show under one name it may show under
// another. It is called before the name changes and after, since it may be asked
// for meanwhile.
func (s *shown) moved(from, to dirName, keep time.Duration) {
	if !s.until(from).IsZero() {
		s.add(to, keep)
	}
}

// until is when the kernel does not show something any more; zero: it never did.
func (s *shown) until(what dirName) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if until := s.ends[what]; until.After(s.unknownUntil) || time.Now().After(s.unknownUntil) {
		return until
	}
	return s.unknownUntil
}
