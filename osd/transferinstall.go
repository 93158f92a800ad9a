package osd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
)

var (
	// errCameBefore says that the member's log has reached the snapshot.
	errCameBefore = errors.New("the log was faster")
	// errReplicaMoved says that a flush changed the replica while it was being compared.
	errReplicaMoved = fmt.Errorf("the replica changed during the transfer: %w", objstore.Unavailable)
)

// install replaces the replica by the staged snapshot and starts the new member.
func (t *transfer) install(ctx context.Context) (*group, error) {
	o := t.g.osd
	rec, staged, err := t.switchOver()
	if err == nil && staged {
		err = o.applyStaged(ctx, t.stage.record.span)
	}
	if err != nil {
		return nil, err
	}
	return o.adopt(t.g.id, rec)
}

// switchOver ends the old member and makes the snapshot the group's state, in one
// transaction. From then on the staged items, if there are any, must be applied before
// a member starts.
func (t *transfer) switchOver() (rec groupRecord, staged bool, err error) {
	o, old, sp := t.g.osd, t.g, t.stage.record.span
	o.makeMu.Lock()
	defer o.makeMu.Unlock()
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if err := o.canWrite(); err != nil {
		return rec, false, err
	}
	var heirs []heir
	old.mu.Lock()
	switch {
	case old.err != nil:
		err = old.err
	case old.hasEntry(t.head.Index, t.head.Term):
		err = errCameBefore
	case old.hard.applied != t.applied:
		err = errReplicaMoved
	case o.overlaps(sp):
		err = fmt.Errorf("the snapshot of placement group %d predates a split: %w", old.id, objstore.Unavailable)
	default:
		rec = groupRecord{
			applied: t.head.Index, appliedTerm: t.head.Term, term: max(t.term, t.head.Term, old.hard.term),
			members: t.head.Members, membersIndex: t.head.MembersIndex, since: o.wal.End(), stride: t.head.Stride,
		}
		if rec.term == old.hard.term {
			rec.vote = old.hard.vote
		}
		heirs = old.heirs(sp)
		old.retire("is being replaced")
		old.reserve(sp)
	}
	old.mu.Unlock()
	if err != nil {
		return rec, false, err
	}
	_, staged = o.transfers[old.id]
	err = o.writeBatch(func(b *batch) error {
		writes, err := o.heirWrites(heirs)
		if staged && err == nil {
			var more []kv
			more, err = o.setTransfer(old.id, &transferRecord{phase: phaseApplying, index: t.head.Index, span: sp})
			writes = append(writes, more...)
		}
		b.add(append(writes, kv{groupKey(old.id), rec.encode()}))
		return err
	})
	if err == nil {
		err = o.startHeirs(heirs)
	}
	return rec, staged, err
}

// retire stops a member for good and drops its unflushed changes. The caller holds mu
// and flushMu, and writes a group record that voids the member's log.
func (g *group) retire(why string) {
	_ = g.fail(fmt.Errorf("placement group %d %s: %w", g.id, why, objstore.Elsewhere)) // returns its argument
	g.osd.unflushed.Add(-int64(g.st.active.meta + g.st.active.bodies))
	g.st.active, g.tail = &layer{}, nil
	clear(g.pinned)
	g.hasPins.Store(false)
}

// adopt starts a group's member from its record.
func (o *OSD) adopt(pg uint32, rec groupRecord) (*group, error) {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	g, err := newGroup(o, pg, rec)
	if err != nil {
		return nil, err
	}
	if err := g.start(); err != nil {
		return nil, err
	}
	o.addReplica(g)
	return g, nil
}

// applyStaged moves a group's staged items into its state and deletes the transfer
// record. Each item moves in one transaction, so the work can resume after a crash.
func (o *OSD) applyStaged(ctx context.Context, sp span) error {
	return o.drainStaged(ctx, sp.pg, func(b *batch, item stagedItem) ([]kv, error) {
		if !sp.holdsItem(item.Key) { // staged from a snapshot that preceded a split
			return b.discardItem(item)
		}
		return b.applyItem(sp, item)
	}, true)
}

// drainStaged deletes a group's staged items, each together with the writes that handle
// returns for it. With finish, it also deletes the transfer record.
func (o *OSD) drainStaged(ctx context.Context, pg uint32, handle func(*batch, stagedItem) ([]kv, error), finish bool) error {
	var after []byte
	return o.writeBatches(ctx, func(b *batch) (done bool, err error) {
		c := o.base.staged(pg, after)
		defer c.close()
		for ; c.ok && !b.full(); c.next() {
			writes, err := handle(b, c.item)
			if err != nil {
				return false, err
			}
			after = c.item.Key
			b.add(append(writes, kv{stagedKey(pg, after), nil}))
		}
		if c.ok || c.err != nil || !finish {
			return !c.ok, c.err
		}
		writes, err := o.setTransfer(pg, nil)
		b.add(writes)
		return true, err
	})
}

// applyItem returns the writes that make a staged item part of a span's state.
func (b *batch) applyItem(sp span, item stagedItem) (writes []kv, err error) {
	id, body := bodyOfItem(item.Key)
	switch {
	case item.op == stagedPut:
		return []kv{{sp.key(item.Key), item.Value}}, nil
	case !body:
		return []kv{{sp.key(item.Key), nil}}, nil
	case item.op == stagedWant:
		return nil, fmt.Errorf("the snapshot of placement group %d lacks chunk %v: %w", sp.pg, id, objstore.Corrupt)
	}
	old, had, err := b.osd.base.locate(id)
	if had {
		writes = b.free(old)
	}
	if item.op == stagedBody {
		return append(writes, kv{chunkKey(id), encodeLoc(nil, item.loc)}), err
	}
	return append(writes, kv{chunkKey(id), nil}), err
}

// discardItem returns the writes that free a staged item's body.
func (b *batch) discardItem(item stagedItem) ([]kv, error) {
	if item.op != stagedBody {
		return nil, nil
	}
	return b.free(item.loc), nil
}

// discardObsoleteStage frees the staged items of a member that no longer needs a
// snapshot, because it caught up from another leader's log or leads the group itself.
func (o *OSD) discardObsoleteStage(ctx context.Context, g *group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := &g.catchUp
	if c.staged == 0 || g.busy() || !g.leads && g.hard.applied < c.staged {
		return
	}
	c.cleaning = true
	o.run.Go(func() error {
		err := o.drainStaged(ctx, g.id, (*batch).discardItem, true)
		g.mu.Lock()
		defer g.mu.Unlock()
		if c.cleaning = false; err == nil { // a failure has ended the OSD
			c.staged = 0
			c.bytesLeft.Store(0)
		}
		return nil
	})
}

// recoverTransfers continues at start what the transfer records describe. It returns
// the spans of the groups that are yet to be deleted.
func (o *OSD) recoverTransfers(ctx context.Context) (removing []span, err error) {
	for _, pg := range slices.Sorted(maps.Keys(o.transfers)) {
		r, err := o.loadTransfer(pg)
		switch {
		case err != nil:
		case r.phase == phaseRemoving:
			rare.Hit(rare.RemovalResumed)
			removing = append(removing, r.span)
		case r.phase == phaseApplying && o.opt.ReadOnly:
			o.groups[pg].Store(nil)
		case r.phase == phaseApplying:
			rare.Hit(rare.InstallResumed)
			err = o.applyStaged(ctx, r.span)
		case !o.opt.ReadOnly:
			err = o.restoreStage(pg, r)
		}
		if err != nil {
			return nil, fmt.Errorf("resume the snapshot transfer of placement group %d: %w", pg, err)
		}
	}
	return removing, nil
}

func (o *OSD) loadTransfer(pg uint32) (transferRecord, error) {
	v, err := o.base.get(transferKey(pg))
	if err != nil {
		return transferRecord{}, err
	}
	r, err := decodeTransferRecord(v)
	if err == nil && (r.span.pg != pg || o.checkGroup(pg) != nil) {
		err = fmt.Errorf("the transfer record names group %d of %d: %w", r.span.pg, o.Groups(), objstore.Corrupt)
	}
	return r, err
}

// restoreStage hands staged items to the group's member. It creates a blank member if
// there is none, so that leaving the group frees them.
func (o *OSD) restoreStage(pg uint32, r transferRecord) error {
	g, err := o.replayed(pg)
	if err != nil {
		return err
	}
	if g.catchUp.staged = r.index; r.lostLog {
		g.catchUp.voteFrom = r.index
	}
	return nil
}
