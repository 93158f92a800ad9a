package osd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A replica that scrub found different from the others is replaced as one is that lost
// its log: by pulling the leader's state. But this member has acknowledged entries, and
// others count on its having them. So it first stops listening, then the leader commits
// one more entry, which takes a majority without this member, and only a state with that
// entry replaces what there is: all that the member ever acknowledged is in it, and on a
// majority of others.

const (
	advanceTime  = time.Second // the group stands still for as long if others are away; its leader need not give up yet
	stayTicks    = 50          // the deaf member may seem fit to lead for as long
	replaceTries = 20
	replaceWait  = 100 * time.Millisecond
)

// Replace implements Peer.
func (o *OSD) Replace(ctx context.Context, pg uint32, from int) error {
	g, err := o.group(pg)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	g.mu.Lock()
	for g.err == nil && g.busy() { // a refusal would make a second scrub report the group as unrepaired
		g.mu.Unlock()
		if err := sleep(ctx, replaceWait); err != nil {
			return fmt.Errorf("placement group %d is being replaced: %w: %w", pg, objstore.Unavailable, err)
		}
		g.mu.Lock()
	}
	switch {
	case g.err != nil:
		err = g.err
	case o.opt.Peers == nil || from == o.opt.ID:
		err = fmt.Errorf("placement group %d: replace the replica by its own: %w", pg, objstore.Invalid)
	case g.role == raft.StateLeader:
		err = g.elsewhere()
	default:
		g.pulling = true
		o.pulls.jobs <- pullJob{g, &raftpb.Message{ // never full: one for each group
			Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(memberID(from)), To: proto.Uint64(o.member()),
			Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{}},
		}, done}
	}
	g.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case err = <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("placement group %d: replace the replica: %w: %w", pg, objstore.Unavailable, context.Cause(ctx))
	}
}

// pullAnew is pull for a member that has a state.
func (o *OSD) pullAnew(ctx context.Context, job pullJob) error {
	hear := func(deaf bool) {
		job.g.mu.Lock()
		job.g.deaf = deaf
		job.g.mu.Unlock()
	}
	hear(true)
	defer hear(false)
	peer, err := o.opt.Peers.Peer(osdID(job.m.GetFrom()))
	if err == nil {
		short, cancel := context.WithTimeout(ctx, advanceTime)
		err = peer.Advance(short, job.g.id)
		cancel()
	}
	if err == nil {
		return o.pull(ctx, job)
	}
	job.g.mu.Lock()
	job.g.pulling = false
	job.g.mu.Unlock()
	return err
}

// Advance implements Peer.
func (o *OSD) Advance(ctx context.Context, pg uint32) error {
	g, err := o.group(pg)
	if err != nil {
		return err
	}
	g.mu.Lock()
	if err = g.canLead(); err == nil {
		g.stays = o.ticks.Load() + stayTicks
		_, err = g.propose(volume.Delta{})
	}
	at := g.moment(g.executed)
	g.mu.Unlock()
	if err != nil {
		return err
	}
	return g.wait(ctx, at)
}

// replace has an OSD replace its replica of a group by that of another, which leads then.
func (o *OSD) replace(ctx context.Context, pg uint32, osd, from int) (err error) {
	for range replaceTries {
		if from != o.opt.ID {
			o.giveLead(pg, from)
		}
		var peer Peer
		if peer, err = o.peer(osd); err != nil {
			return err
		}
		if err = peer.Replace(ctx, pg, from); !errors.Is(err, objstore.Elsewhere) {
			return err
		}
		if err := sleep(ctx, replaceWait); err != nil { // the lead is on its way
			return err
		}
	}
	return err
}

// giveLead gives the lead of a group to another member if this one has it.
func (o *OSD) giveLead(pg uint32, to int) {
	g, err := o.group(pg)
	if err != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leads {
		g.rn.TransferLeader(memberID(to))
		g.process() // a failure sticks to the group
	}
}

// peer is an OSD, this one included.
func (o *OSD) peer(id int) (Peer, error) {
	if id == o.opt.ID {
		return o, nil
	}
	return o.opt.Peers.Peer(id)
}
