package replica

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/internal/core/invariant"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/engine"
	"pillarbox/osd/wal"
)

// These are checks of the invariants in ARCHITECTURE.md. Only checkFlushable runs in
// production; callers of the others test invariant.Enabled. A check passes if it cannot
// read the state. Checks of a group need its mu.

// checkChange verifies what a new change did to the state in before.
func checkChange(before volume.View, r objstore.Request, c objstore.Change, delta volume.Delta, res objstore.Result) error {
	for _, w := range delta {
		if vol, ok := engine.VolumeOfKey(w.Key); ok && vol != c.Volume() {
			return invariant.Violated(1, "%T of volume %d writes key %x of volume %d", c, c.Volume(), w.Key, vol)
		}
		if id, body := volume.ParseBodyKey(w.Key); body && w.Value != nil {
			if old, _ := before.Get(w.Key); old != nil && !bytes.Equal(old, w.Value) {
				return invariant.Violated(2, "%T replaces the contents of chunk %v", c, id)
			}
		}
	}
	_, creates := c.(objstore.Create)
	if put, ok := c.(objstore.PutFile); creates || ok && put.Ino == 0 {
		if _, err := volume.GetAttr(before, res.Attr.Ino); err == nil {
			return invariant.Violated(2, "a new file gets inode %v, which is in use", res.Attr.Ino)
		}
	}
	if r.Session == 0 {
		return nil
	}
	result, _ := before.Get(resultKey(r.Session, r.Seq))
	acked, _ := before.Get(resultKey(r.Session, ackedSeq))
	if result != nil || len(acked) == 8 && r.Seq < binary.BigEndian.Uint64(acked) {
		return invariant.Violated(6, "request %d of session %x is applied again", r.Seq, r.Session)
	}
	return nil
}

// checkCommitOrder verifies that entries commit without a gap.
func checkCommitOrder(g *Group, e *raftpb.Entry) error {
	if e.GetIndex() != g.committed+1 {
		return invariant.Violated(4, "group %d commits entry %d after entry %d", g.id, e.GetIndex(), g.committed)
	}
	return nil
}

// checkExecutionOrder verifies that executing an entry repeats none and skips no change.
// A leader does skip its uncommitted membership changes.
func checkExecutionOrder(g *Group, e *raftpb.Entry) error {
	if e.GetIndex() <= g.executed {
		return invariant.Violated(4, "group %d executes entry %d after entry %d", g.id, e.GetIndex(), g.executed)
	}
	for i := g.executed + 1; i < e.GetIndex(); i++ {
		skipped, err := g.storage.Entries(i, i+1, 0)
		if err != nil || skipped[0].GetType() == raftpb.EntryNormal && len(skipped[0].GetData()) > 0 {
			return invariant.Violated(4, "group %d executes entry %d without entry %d", g.id, e.GetIndex(), i)
		}
	}
	return nil
}

// checkFlushable verifies that a layer holds only committed entries.
func checkFlushable(g *Group, last uint64) error {
	if last > g.committed {
		return invariant.Violated(5, "group %d flushes entry %d, but has committed only %d", g.id, last, g.committed)
	}
	return nil
}

// checkRelease verifies that the WAL before cut has no entry that the database lacks.
func checkRelease(groups []*Group, cut wal.LSN) error {
	for _, g := range groups {
		g.mu.RLock()
		var lost *place
		for _, p := range g.tail {
			if p.index > g.hard.applied && p.lsn < cut {
				lost = &p
			}
		}
		g.mu.RUnlock()
		if lost != nil {
			return invariant.Violated(5, "the log is released up to %d, but entry %d of group %d at %d is not flushed", cut, lost.index, g.id, lost.lsn)
		}
	}
	return nil
}

// checkVote verifies a new vote.
func checkVote(g *Group, vote uint64) error {
	if vote != 0 && !g.mayVote() {
		return invariant.Violated(9, "group %d votes for osd.%d with %d entries, and needs %d", g.id, osdID(vote), g.last, max(g.catchUp.voteFrom, 1))
	}
	return nil
}
