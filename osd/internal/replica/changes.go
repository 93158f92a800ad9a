package replica

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/engine"
)

const (
	changesRoom = 2 << 20 // approximate limit of the bytes in one response
	followTicks = 600     // how long a leader retains entries for a shipper that does not ask
	missedTicks = 300     // from when on that is worth a warning
)

// Entry names an entry of a placement group's log.
type Entry struct{ Index, Term uint64 }

// Changed is what a group committed behind an entry.
type Changed struct {
	Delta volume.Delta
	Last  Entry // as of which that is
	More  bool  // there is
}

// Changes reads what a group committed behind an entry: all that was when it was asked,
// unless there is More. Stale: the leader's log does not lead on from there.
func (rs *Set) Changes(ctx context.Context, pg uint32, after Entry) (c Changed, err error) {
	g, err := rs.Group(pg)
	if err != nil {
		return c, err
	}
	if err := g.ConfirmCommitted(ctx); err != nil {
		return c, err
	}
	entries, sp, more, err := g.entriesAfter(ctx, after)
	c.Last, c.More = after, more
	for _, e := range entries {
		d, err := deltaOf(e)
		if err != nil {
			return Changed{}, fmt.Errorf("placement group %d: %w", pg, err)
		}
		// A child's state is copied whole, and may already be newer than these entries.
		d = slices.DeleteFunc(d, func(w volume.Write) bool { return !sp.Has(w.Key) })
		c.Delta, c.Last = append(c.Delta, VolumeWrites(d)...), Entry{e.GetIndex(), e.GetTerm()}
	}
	return c, err
}

// ConfirmCommitted returns when this member leads and its committed index covers every
// acknowledged change. A sole voter acknowledges a change before Raft commits it.
func (g *Group) ConfirmCommitted(ctx context.Context) error {
	if err := g.confirm(ctx); err != nil {
		return err
	}
	g.mu.RLock()
	at := g.moment(g.executed)
	g.mu.RUnlock()
	if !at.alone {
		return nil
	}
	return g.AwaitCommit(ctx, at)
}

// entriesAfter are committed entries behind one, as many as fit an answer. It notes that
// somebody follows.
func (g *Group) entriesAfter(ctx context.Context, after Entry) (entries []*raftpb.Entry, sp engine.Span, more bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.canLead(); err != nil {
		return nil, sp, false, err
	}
	sp = g.st.Span()
	if err := objstore.CheckSplits(ctx, g.id, sp.Splits()); err != nil {
		return nil, sp, false, err
	}
	if term, err := g.storage.Term(after.Index); err != nil || term != after.Term || after.Index > g.committed {
		return nil, sp, false, fmt.Errorf("placement group %d: the log does not lead on from entry %d: %w", g.id, after.Index, objstore.Stale)
	}
	g.followed, g.followedAt = after.Index, g.set.ticks.Load()
	g.polls.note(after.Index, g.followedAt)
	if after.Index == g.committed {
		g.advancePins(after.Index, after.Index)
		return nil, sp, false, nil
	}
	entries, err = g.storage.Entries(after.Index+1, g.committed+1, changesRoom)
	if err != nil {
		return nil, sp, false, fmt.Errorf("placement group %d: read the log: %w", g.id, err)
	}
	last := entries[len(entries)-1].GetIndex()
	g.advancePins(after.Index, last)
	return entries, sp, last < g.committed, nil
}

// VolumeWrites is what a delta does to volumes.
func VolumeWrites(all volume.Delta) (d volume.Delta) {
	for _, w := range all {
		if engine.IsVolumeKey(w.Key) {
			d = append(d, w)
		}
	}
	return d
}
