package osd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
)

// leaveIfGone queues a replica for leave if the map places the group elsewhere and no
// leader has sent a message for a while. Other messages do not count: members that were
// removed together keep asking each other for votes.
func (o *OSD) leaveIfGone(ctx context.Context, g *group, m *objstore.Map, now int64) {
	g.mu.RLock()
	idle := !g.leads && !g.busy() && g.rn != nil && (now+int64(g.id))%leaveAfter == 0 && now-max(g.heard[o.member()], g.heard[g.leader]) > leaveAfter
	g.mu.RUnlock()
	if !idle || o.opt.Peers == nil {
		return
	}
	for _, id := range m.Acting(m.Meta(), g.id) {
		if id == o.opt.ID {
			return
		}
	}
	select {
	case o.leaves <- g:
	default:
	}
}

// leaveAfter is how long a replica hears nothing before it asks, in ticks.
const leaveAfter = 100

// leaveLoop asks for and removes replicas that are no members any more.
func (o *OSD) leaveLoop(ctx context.Context) error {
	for {
		select {
		case g := <-o.leaves:
			if err := o.leave(ctx, g); err != nil && ctx.Err() == nil {
				o.log.Debug("replica kept", "pg", g.id, "err", err)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// leave removes a replica if the group's leader confirms that this OSD is no member.
func (o *OSD) leave(ctx context.Context, g *group) error {
	term, gone, err := o.goneFrom(ctx, g.id)
	if err != nil || !gone {
		return err
	}
	sp, err := o.beginRemoval(g, term)
	if err != nil {
		return err
	}
	return o.removeReplica(ctx, sp)
}

// beginRemoval ends a member and records that its items must be deleted. The stopped
// member stays in place until they are, so that no new one starts.
func (o *OSD) beginRemoval(g *group, term uint64) (span, error) {
	o.makeMu.Lock()
	defer o.makeMu.Unlock()
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if err := o.canWrite(); err != nil {
		return span{}, err
	}
	g.mu.Lock()
	if g.err != nil || g.busy() {
		g.mu.Unlock()
		return span{}, fmt.Errorf("placement group %d is being replaced or removed: %w", g.id, objstore.Unavailable)
	}
	sp := g.storedSpan()
	rec := groupRecord{state: groupLeft, term: max(term, g.hard.term), members: &raftpb.ConfState{}, since: o.wal.End()}
	g.retire("is being removed")
	g.reserve(sp)
	g.catchUp.bytesLeft.Store(0)
	g.mu.Unlock()
	o.terms[g.id] = rec.term
	return sp, o.writeBatch(func(b *batch) error {
		writes, err := o.setTransfer(g.id, &transferRecord{phase: phaseRemoving, span: sp})
		b.add(append(writes, kv{groupKey(g.id), rec.encode()}))
		return err
	})
}

// removeReplica deletes everything that the OSD stores of a group that it has left.
// Bodies go before keys, because the keys list the volumes that have bodies.
func (o *OSD) removeReplica(ctx context.Context, sp span) error {
	err := o.deleteItems(ctx, sp, beforeBodies)
	if err == nil {
		err = o.deleteItems(ctx, sp, nil)
	}
	if err == nil {
		err = o.drainStaged(ctx, sp.pg, (*batch).discardItem, true)
	}
	if err != nil {
		return err
	}
	o.groups[sp.pg].Store(nil)
	rare.Hit(rare.ReplicaRemoved)
	o.log.Info("left a placement group", "pg", sp.pg)
	return nil
}

// deleteItems deletes the items of a span that follow a key.
func (o *OSD) deleteItems(ctx context.Context, sp span, after []byte) error {
	return o.writeBatches(ctx, func(b *batch) (done bool, err error) {
		failed := o.base.items(sp, after, func(it Item) bool {
			var writes []kv
			after = bytes.Clone(it.Key)
			writes, err = b.applyItem(sp, stagedItem{Item: Item{Key: after}, op: stagedDelete})
			b.add(writes)
			return err == nil && !b.full()
		})
		return !b.full(), errors.Join(err, failed)
	})
}

// resumeRemoval continues in the background a removal that the last run began.
func (o *OSD) resumeRemoval(ctx context.Context, sp span) error {
	g, err := newGroup(o, sp.pg, groupRecord{members: &raftpb.ConfState{}})
	if err != nil {
		return err
	}
	g.retire("is being removed") // not shared yet, so it needs no locks
	g.reserve(sp)
	o.addReplica(g)
	o.run.Go(func() error {
		if err := o.removeReplica(ctx, sp); err != nil && ctx.Err() == nil {
			o.log.Error("cannot remove the replica of a placement group", "pg", sp.pg, "err", err)
		}
		return nil
	})
	return nil
}

// goneFrom asks the group's leader whether this OSD is a member.
func (o *OSD) goneFrom(ctx context.Context, pg uint32) (term uint64, gone bool, err error) {
	m := o.Map()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	err = fmt.Errorf("placement group %d: nobody to ask: %w", pg, objstore.Unavailable)
	for _, id := range m.Acting(m.Meta(), pg) {
		var peer Peer
		if peer, err = o.opt.Peers.Peer(id); err != nil {
			continue
		}
		var members []int
		if term, members, err = peer.Members(ctx, pg); err != nil {
			continue
		}
		for _, member := range members {
			if member == o.opt.ID {
				return 0, false, nil
			}
		}
		return term, true, nil
	}
	return 0, false, err
}

// Members tells a group's members, voters and learners, and its term. Only its
// leader does, after making sure that it still is.
func (o *OSD) Members(ctx context.Context, pg uint32) (term uint64, osds []int, err error) {
	g, err := o.group(pg)
	if err != nil {
		return 0, nil, err
	}
	if err := g.confirm(ctx); err != nil {
		return 0, nil, err
	}
	g.mu.RLock()
	defer g.mu.RUnlock()
	if err := g.canLead(); err != nil {
		return 0, nil, err
	}
	all := append(append(append([]uint64(nil), g.members.GetVoters()...), g.members.GetVotersOutgoing()...), g.members.GetLearners()...)
	return g.term, osdIDs(append(all, g.members.GetLearnersNext()...)), nil
}
