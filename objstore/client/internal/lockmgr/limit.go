package lockmgr

import (
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// maxGroupLocks limits the locks that a client holds in one placement group. The client
// reports them to a new leader in one message, and a leader accepts at most 65,536.
// The difference leaves room for requests that are already waiting.
const maxGroupLocks = 50_000

// admits reports whether r keeps the locks of a placement group within the limit.
// An unlock adds a lock only if it splits one.
func (m *Manager) admits(r locks.Request, inGroup func(objstore.Ino) bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.table.Len() < maxGroupLocks || r.Op == locks.Test {
		return true
	}
	splits := func(l locks.Lock) bool { return l.Start < r.Lock.Start && l.End > r.Lock.End }
	if r.Op == locks.Unlock && !slices.ContainsFunc(m.table.Of(r.Ino, r.Lock.Owner), splits) {
		return true
	}
	return len(m.table.All(inGroup)) < maxGroupLocks
}
