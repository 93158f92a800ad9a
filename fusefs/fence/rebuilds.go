package fence

import (
	"maps"
	"sync"
	"time"

	"pillarbox/objstore"
)

// rebuildTime is how long after a loss the mount expects Dovecot to rebuild an mdbox.
const rebuildTime = 10 * time.Minute

// interruptions has the volumes in which a file was recently fenced or a process kicked.
type interruptions struct {
	mu    sync.Mutex // a leaf
	last  map[objstore.VolumeID]time.Time
	all   time.Time // the last one whose volumes are unknown
	swept time.Time
}

func (s *interruptions) note(v objstore.VolumeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[objstore.VolumeID]time.Time{}
	}
	if time.Since(s.swept) > rebuildTime {
		maps.DeleteFunc(s.last, func(_ objstore.VolumeID, at time.Time) bool { return time.Since(at) > rebuildTime })
		s.swept = time.Now()
	}
	s.last[v] = time.Now()
}

func (s *interruptions) isRecent(v objstore.VolumeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.last[v]) < rebuildTime || time.Since(s.all) < rebuildTime
}

// FollowDeadMount says that the previous mount has died, and may have interrupted a change in any volume.
func (g *Guard) FollowDeadMount() {
	s := &g.files.interrupted
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = time.Now()
}

// DivertsAppend reports whether a non-blocking flock must find the file busy.
//
// Dovecot rebuilds an mdbox after an interrupted change. It adds every message in the storage files
// that no index has, including one that a delivery has appended and is about to commit. That message
// then exists twice. A delivery that cannot lock a storage file writes a new one, which has a
// temporary name until the commit.
func (g *Guard) DivertsAppend(thread uint32, f *File) bool {
	v := f.Ino().Volume()
	losses, last := g.fs.Losses(v)
	expectsRebuild := g.files.interrupted.isRecent(v) || losses > 0 && time.Since(last) < rebuildTime
	return expectsRebuild && f.IsMdboxFile() && g.callers.Identify(thread).IsDovecot() && !g.callers.IsPurge(thread)
}
