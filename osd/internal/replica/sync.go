package replica

import (
	"context"
	"time"

	"pillarbox/osd/internal/wait"
)

// lazySync is how long a change nobody waits for may stay unsynced, and a member that no commit needs unheard.
const lazySync = 20 * time.Millisecond

// notePending remembers that a group waits for the log to be durable.
func (rs *Set) notePending(g *Group) {
	rs.pendMu.Lock()
	rs.pending[g] = struct{}{}
	rs.pendMu.Unlock()
}

// noteLate has a group send what it keeps for members who need not hear of it at once. A timer does it, for
// the loop below may be waiting for the disk, and then they are needed.
func (rs *Set) noteLate(g *Group) {
	rs.pendMu.Lock()
	defer rs.pendMu.Unlock()
	if rs.late == nil {
		rs.late = map[*Group]struct{}{}
		time.AfterFunc(lazySync, rs.postLate)
	}
	rs.late[g] = struct{}{}
}

func (rs *Set) postLate() {
	rs.pendMu.Lock()
	late := rs.late
	rs.late = nil
	rs.pendMu.Unlock()
	for g := range late {
		g.mu.Lock()
		if g.err == nil && rs.life.Err() == nil {
			g.postEntries(true)
		}
		g.mu.Unlock()
	}
}

// kickSync asks for a sync now; kicks while one runs share the next.
func (rs *Set) kickSync() { wait.Kick(rs.syncNow) }

// SyncNow syncs in the caller's goroutine if nobody does so right now, which
// spares a lone writer two changes of thread; else the loop does it next.
func (rs *Set) SyncNow() {
	if rs.syncing.TryLock() {
		rs.syncOnce()
		rs.syncing.Unlock()
		return
	}
	rs.kickSync()
}

// RunSync makes the log durable, at once when somebody waits, else lazily, and
// tells the groups, which commits their entries.
func (rs *Set) RunSync(ctx context.Context) {
	tick := time.NewTicker(lazySync)
	defer tick.Stop()
	for {
		select {
		case <-rs.syncNow:
		case <-tick.C:
			if !rs.anyPending() {
				continue
			}
		case <-ctx.Done():
			return
		}
		rs.syncing.Lock()
		rs.syncOnce()
		rs.syncing.Unlock()
	}
}

func (rs *Set) anyPending() bool {
	rs.pendMu.Lock()
	defer rs.pendMu.Unlock()
	return len(rs.pending) > 0
}

// syncOnce syncs and tells the groups. Under syncing.
func (rs *Set) syncOnce() {
	lsn, err := rs.store.SyncLog(rs.store.LogEnd())
	rs.pendMu.Lock()
	todo := rs.pending
	rs.pending = make(map[*Group]struct{}, len(todo))
	rs.pendMu.Unlock()
	for g := range todo {
		if err != nil {
			g.mu.Lock()
			g.stop(err)
			g.mu.Unlock()
			continue
		}
		g.synced(lsn)
	}
}
