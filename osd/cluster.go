package osd

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/osd/coherence"
)

// tickEvery is the unit of time of raft and of leases.
const tickEvery = coherence.Tick

// Map is the cluster map the OSD goes by.
func (o *OSD) Map() *objstore.Map { return o.cmap.Load() }

// SetMap gives the OSD a newer cluster map; an older one is passed over.
func (o *OSD) SetMap(m *objstore.Map) error {
	if have := o.Map(); m.FSID != have.FSID {
		return fmt.Errorf("osd.%d: a map of store %s, not of %s: %w", o.opt.ID, m.FSID, have.FSID, objstore.Invalid)
	}
	for {
		have := o.cmap.Load()
		if m.Epoch <= have.Epoch {
			return nil
		}
		if o.cmap.CompareAndSwap(have, m) {
			break
		}
	}
	o.recovery.MapChanged()
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if o.flushErr != nil {
		return o.flushErr
	}
	if err := o.full.roomFor(dbRoom); err != nil {
		return fmt.Errorf("cluster map %d is in use but not saved: %w", m.Epoch, err)
	}
	return o.record(nil)
}

// started is the zero of times that must not jump as the clock may.
var started = time.Now()

// stallTime is how long time may stand still in the groups without anybody having
// to mind: less than the others take to have another leader.
const stallTime = 1500 * time.Millisecond

// stalled says that time stands still in the groups, as when a disk hangs: others may
// lead them since, and nobody here steps down.
func (o *OSD) stalled() bool { return int64(time.Since(started))-o.ticked.Load() > int64(stallTime) }

// tickLoop drives time in all groups.
func (o *OSD) tickLoop(ctx context.Context) error {
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		o.ticked.Store(int64(time.Since(started)))
		now, m := o.ticks.Add(1), o.Map()
		o.sessions.Expire(now)
		for _, g := range o.hosted() {
			g.mu.Lock()
			err := g.tick(m, now)
			g.mu.Unlock()
			if err != nil {
				continue // sticks to the group
			}
			o.leaveIfGone(ctx, g, m, now)
			o.discardObsoleteStage(ctx, g)
		}
	}
}

// Step takes in raft's messages from another OSD. Those of a group that this
// one has no replica of make it a new member, if its leader says so.
func (o *OSD) Step(ctx context.Context, from int, ms []RaftMessage) error {
	var errs error // of the first bad one; the others may be of other groups
	for _, m := range ms {
		if err := o.stepOne(ctx, from, m); err != nil && errs == nil {
			errs = err
		}
	}
	return errs
}

func (o *OSD) stepOne(ctx context.Context, from int, m RaftMessage) error {
	if m.Msg == nil || m.Msg.GetFrom() != memberID(from) || m.Msg.GetTo() != o.member() || raft.IsLocalMsg(m.Msg.GetType()) && m.Msg.GetType() != raftpb.MsgSnapStatus {
		return fmt.Errorf("raft message %v from osd.%d that is none: %w", m.Msg.GetType(), from, objstore.Invalid)
	}
	if len(m.Msg.GetEntries()) > 0 && o.reserveLog(logRoom) != nil {
		return nil // the disk is full; the leader sends the entries again
	}
	g, err := o.groupFor(m.PG, m.Msg)
	if g != nil {
		g.step(ctx, m.Msg)
	}
	return err
}

// groupFor is the group a message is for; nil when there is none and the message
// is no reason to make one.
func (o *OSD) groupFor(pg uint32, m *raftpb.Message) (*group, error) {
	if err := o.checkGroup(pg); err != nil {
		return nil, err
	}
	if g := o.groups[pg].Load(); g != nil {
		return g, nil
	}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
	default:
		return nil, nil
	}
	o.makeMu.Lock()
	defer o.makeMu.Unlock()
	if o.coveredByAncestor(pg) { // first: a flush adds the child before it narrows the parent
		return nil, nil
	}
	if g := o.groups[pg].Load(); g != nil {
		return g, nil
	}
	g, err := newGroup(o, pg, groupRecord{term: o.terms[pg], members: &raftpb.ConfState{}})
	if err != nil {
		return nil, err
	}
	if err := g.start(); err != nil {
		return nil, err
	}
	o.addReplica(g)
	o.log.Debug("a new replica", "pg", pg)
	return g, nil
}

// step passes a message to raft. What raft refuses is dropped, as the network
// might have done.
func (g *group) step(ctx context.Context, m *raftpb.Message) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil || g.rn == nil || g.deaf {
		return
	}
	g.heard[m.GetFrom()] = g.osd.ticks.Load()
	switch m.GetType() {
	case raftpb.MsgSnap:
		g.osd.startPull(g, m)
		return
	case raftpb.MsgHeartbeat:
		if m.GetCommit() > g.last { // it had more of the log once, as its leader knows, and lost it
			if g.last > 0 && !g.pulling {
				g.osd.log.Error("the log lacks entries that this OSD acknowledged: its directory is outdated, or its disk lost synced writes", "pg", g.id, "has", g.last, "had", m.GetCommit())
			}
			rare.Hit(rare.LogLost)
			g.catchUp.voteFrom = max(g.catchUp.voteFrom, m.GetCommit())
			g.osd.startPull(g, m)
			return
		}
		fallthrough
	case raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp, raftpb.MsgTimeoutNow:
		if !g.mayVote() && m.GetType() != raftpb.MsgHeartbeat {
			rare.Hit(rare.VoteWithheld)
			return // without a log it does not know what it may have promised before
		}
		fallthrough
	default: // raft's own
		if err := g.rn.Step(m); err != nil {
			g.osd.log.Debug("raft message", "pg", g.id, "type", m.GetType(), "err", err)
			return
		}
	case raftpb.MsgSnapStatus:
		g.rn.ReportSnapshot(m.GetFrom(), raft.SnapshotFailure)
	}
	g.process() // a failure sticks to the group
}

// PeerLost says that another OSD's process is gone: its connections broke and
// it takes no new ones.
func (o *OSD) PeerLost(id int) {
	for _, g := range o.hosted() {
		if err := g.peerLost(memberID(id)); err != nil {
			o.log.Warn("a peer is lost", "peer", id, "pg", g.id, "err", err)
		}
	}
}

// leading finds a placement group that this OSD leads; its mu is held shared
// then, and unlock ends that.
func (o *OSD) leading(id uint32) (g *group, unlock func(), err error) {
	if g, err = o.group(id); err != nil {
		return nil, nil, err
	}
	g.mu.RLock()
	if err = g.canLead(); err != nil {
		g.mu.RUnlock()
		return nil, nil, err
	}
	return g, g.mu.RUnlock, nil
}

func (g *group) canLead() error {
	switch {
	case g.err != nil:
		return g.err
	case !g.leads:
		return g.elsewhere()
	}
	return nil
}
