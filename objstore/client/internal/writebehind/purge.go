package writebehind

import (
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// A purge is normally a request with its own commit, because the leader must ask whether other hosts have
// the file open. They cannot have opened one that was created under the current delegation. Mail servers
// remove a lock file in every operation, so its purge joins the queue instead.

// noteLocal tracks the last lock file. One with chunks in a data pool needs the leader's help.
func (d *delegation) noteLocal(c *change) {
	if create, ok := c.op.(objstore.Create); ok && maildir.IsLockName(create.Name) {
		d.lockFile = c.ino
	} else if usesDataPool(c.op) {
		d.lockFile = 0
	}
}

// PurgeLockFile queues a purge that nothing on this host prevents. It does not wait, and returns false
// unless the inode is the last lock file of the volume's delegation.
func (q *Queue) PurgeLockFile(ino objstore.Ino) bool {
	session, id := q.cfg.Session, ino.Volume()
	pg := session.Group(id)
	stream := session.Stream(pg)
	q.mu.Lock()
	defer q.mu.Unlock()
	v := q.executable(id, pg, stream)
	if v == nil || v.delegation.lockFile != ino {
		return false
	}
	g, now := q.group(pg), time.Now()
	q.enqueue(g, &change{
		op: objstore.Purge{Vol: id, Inos: []objstore.Ino{ino}}, inodes: []objstore.Ino{ino},
		seq: g.seqs.begin(), nextID: v.delegation.nextID, index: unknownIndex, queuedAt: now, timestamp: now.UnixNano(),
	}, unsent)
	if len(g.unsent) == 1 {
		g.wake()
	}
	return true
}

// isPurge reports whether no program would miss the change. The OSDs collect the file if it is lost.
func (c *change) isPurge() bool {
	_, ok := c.op.(objstore.Purge)
	return ok
}
