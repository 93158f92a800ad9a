package coherence

import (
	"context"
	"slices"
	"strings"
	"time"

	"pillarbox/objstore"
)

// A notice carries events for an observer's inotify watches. It has no sequence number and needs
// no acknowledgement: if the stream ends, the mount assumes that it has missed events.
//
// Most observers watch nothing, and waking them costs more than the events do. A notice therefore
// waits in the stream's queue, in order, for the next tick or the next other message. It leaves at
// once if the session has peeked at the volume, which a mount does to replay an event, if the
// session uses the volume again, or if it may have lost a lock file.

const (
	// watchTicks is how long a peek counts as a sign of a watch.
	watchTicks = int64(30 * time.Minute / Tick)
	// maxMergedEvents limits the size to which notices are merged.
	maxMergedEvents = 256
	// maxForeignLocks limits the size of foreignLocks.
	maxForeignLocks = 1024
)

// notePeek records that the session in ctx, if any, probably watches a volume.
func (g *Group) notePeek(ctx context.Context, vol objstore.VolumeID) {
	lease, _ := objstore.LeaseOf(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.clients[lease.Session]; c != nil {
		if u, ok := c.volumes[vol]; ok {
			u.watchedUntil = g.now() + watchTicks
			c.volumes[vol] = u
		}
	}
}

// notify queues a notice for each session.
func (g *Group) notify(sessions []uint64, vol objstore.VolumeID, events []objstore.Event) {
	if len(sessions) == 0 || len(events) == 0 {
		return
	}
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, session := range sessions {
		if s := g.sessions.Stream(session); s != nil {
			c := g.clients[session]
			s.notice(vol, events, c == nil || !c.volumes[vol].released || now < c.volumes[vol].watchedUntil)
		}
	}
}

// notice queues events, which it does not modify.
func (s *Subscription) notice(vol objstore.VolumeID, events []objstore.Event, urgent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var last *objstore.Push
	if n := len(s.queue); n > 0 {
		last = s.queue[n-1].Push
	}
	if last != nil && last.Notice && last.Volume == vol && len(last.Events)+len(events) <= maxMergedEvents {
		last.Events = append(last.Events, events...)
	} else { // other streams share the array, so an append must copy it
		s.queue = append(s.queue, Message{Push: &objstore.Push{Volume: vol, Events: slices.Clip(events), Notice: true}})
	}
	if mayLoseLock := s.foreignLocks.update(events); mayLoseLock || urgent {
		s.wake()
	}
}

// flush sends the notices that wait.
func (s *Subscription) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) > 0 {
		s.wake()
	}
}

// foreignLocks has lock files that a session cannot hold, because it was notified of their
// creation. A missing entry only makes a notice leave earlier.
type foreignLocks map[lockFile]bool

type lockFile struct {
	dir, ino objstore.Ino
	name     string
}

// update reports whether an event removes a lock file that the session may hold.
func (f foreignLocks) update(events []objstore.Event) (mayLoseLock bool) {
	for _, e := range events {
		if !strings.HasSuffix(e.Name, "lock") { // as do all names that maildir.IsMarkedLock accepts
			continue
		}
		file := lockFile{e.Dir, e.Ino, e.Name}
		if e.Kind != objstore.Created {
			mayLoseLock = mayLoseLock || !f[file]
			delete(f, file)
			continue
		}
		if len(f) >= maxForeignLocks {
			clear(f)
		}
		f[file] = true
	}
	return mayLoseLock
}
