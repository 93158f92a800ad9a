package writebehind

import (
	"context"
	"errors"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/volume"
)

// Execute applies a change locally if the client has the volume's delegation and the necessary
// metadata. If handled is false, nothing has happened, and the caller continues with Begin.
// That includes a change whose pinned lease has expired.
//
// A Committed change returns after its commit. One that affects a
// directory inode returns when the leader has received it. Others return at once.
func (q *Queue) Execute(ctx context.Context, ch objstore.Change, level objstore.Promise, pin lease.Pin) (_ objstore.Result, handled bool, _ error) {
	session, id := q.cfg.Session, ch.Volume()
	pg := session.Group(id)
	stream := session.Stream(pg)
	if stream == nil || !Local(ch, level) || pin.Expired(session.Generation(id)) {
		return objstore.Result{}, false, nil
	}
	q.mu.Lock()
	v := q.executable(id, pg, stream)
	if v == nil {
		q.mu.Unlock()
		return objstore.Result{}, false, nil
	}
	c := &change{index: unknownIndex, queuedAt: time.Now()}
	c.timestamp = c.queuedAt.UnixNano()
	c.op, c.bytes = clone(ch)
	f, err := q.cfg.Cache.Execute(stream, v.delegation.nextID, c.op, c.timestamp)
	if err != nil {
		q.mu.Unlock()
		if errors.Is(err, volume.ErrUnknown) {
			return objstore.Result{}, false, nil
		}
		return objstore.Result{}, true, err
	}
	q.local.Add(1)
	g := q.group(pg)
	c.seq, c.ino, c.nextID, c.hasBody = g.seqs.begin(), f.Attr.Ino, f.Next, len(f.Chunks) > 0
	c.inodes, v.delegation.nextID = f.Inodes, f.Next
	v.delegation.noteLocal(c)
	v.delegation.lastUse = c.queuedAt
	v.delegation.changes++
	q.enqueue(g, c, unsent)
	var w *waiter
	if level == objstore.Committed {
		w = g.addAuthor(c, committed)
	} else if f.Attr.IsDir() {
		w = g.addAuthor(c, ordered)
	}
	wake := len(g.unsent) == 1 || g.batchReady()
	q.mu.Unlock()
	if w != nil {
		if err := q.wait(ctx, g, w); err != nil {
			return objstore.Result{}, true, err
		}
	} else if wake {
		g.wake()
	}
	if level == objstore.Ordered {
		f.Chunks = nil // their IDs could still be assigned to other data
	}
	return f.Result, true, nil
}

// executable returns a volume's state if the client may execute a change there now. It needs mu.
func (q *Queue) executable(id objstore.VolumeID, pg uint32, stream *lease.Stream) *volumeState {
	v := q.volumes[id]
	if v == nil || !v.delegation.heldOn(stream) || v.delegation.inFlight > 0 || !q.belowLimits(pg) || q.cfg.Session.Group(id) != pg {
		return nil
	}
	return v
}
