package osd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"pillarbox/internal/rare"
)

// A member that lacks entries which the leader's log no longer has catches up by a
// snapshot transfer. Raft's snapshot message only tells it to start one. This file
// schedules transfers; docs/design/replication.md describes them.
//
//	transfersend.go, transferpin.go   the leader serves a snapshot and retains its log
//	transferreceive.go                the member compares it with its replica
//	transferstage.go                  and stores the difference,
//	transferinstall.go                then switches over and applies the difference

// Limits of concurrency on the receiving OSD.
const (
	maxTransfers = 256 // open snapshots
	maxSteps     = 4   // steps of transfers; each buffers a few responses
	maxStreams   = 2   // transfers through PullGroup, which cannot pause between steps

	transferTries = 3 // when a flush changes the replica during a transfer
)

// limiter bounds concurrency. Callers proceed in the order of their arrival.
type limiter chan struct{}

func (l limiter) do(ctx context.Context, fn func() error) error {
	select {
	case l <- struct{}{}:
		defer func() { <-l }()
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// pullQueue schedules the snapshot transfers of an OSD.
type pullQueue struct {
	jobs                      chan pullJob
	transfers, steps, streams limiter
}

func newPullQueue(groups int) pullQueue {
	return pullQueue{make(chan pullJob, groups), make(limiter, maxTransfers), make(limiter, maxSteps), make(limiter, maxStreams)}
}

// catchUp is a member's progress towards a snapshot. The group's mu guards it.
type catchUp struct {
	staged    uint64       // index of the snapshot that items are staged for; 0: none
	cleaning  bool         // the staged items are being discarded
	voteFrom  uint64       // the member lost entries that it had acknowledged, up to this index
	bytesLeft atomic.Int64 // of bodies that are known to be missing; needs no lock
}

// busy reports whether a goroutine is using the group's staged items. Called with mu held.
func (g *group) busy() bool { return g.pulling || g.catchUp.cleaning }

// mayVote reports whether the member's log has all that it may have acknowledged.
// Called with mu held.
func (g *group) mayVote() bool {
	return (g.last > 0 || g.hard.holdsVolumes()) && g.last >= g.catchUp.voteFrom // an heir has acknowledged nothing
}

// startPull gets the group's state from the leader that sent a message which
// shows that it is needed. Called with mu held.
func (o *OSD) startPull(g *group, m *raftpb.Message) {
	if g.busy() {
		return
	}
	if at := m.GetSnapshot().GetMetadata(); m.GetType() == raftpb.MsgSnap && g.hasEntry(at.GetIndex(), at.GetTerm()) {
		if err := g.rn.Step(m); err == nil { // raft answers that it needs no state
			g.process()
		}
		return
	}
	g.pulling = true
	o.pulls.jobs <- pullJob{g: g, m: &raftpb.Message{ // never full: one for each group
		Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(m.GetFrom()), To: proto.Uint64(m.GetTo()), Term: proto.Uint64(m.GetTerm()),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{}},
	}}
}

// hasEntry says whether the member's own log leads to an entry, so that no state
// has to come from elsewhere. Raft goes by the same rule.
func (g *group) hasEntry(index, term uint64) bool {
	if index <= g.committed {
		return true
	}
	t, err := g.storage.Term(index)
	return err == nil && t == term
}

type pullJob struct {
	g    *group
	m    *raftpb.Message
	done chan error // of who asked for a new state though the member has one (Replace); else nil
}

// pullLoop runs the snapshot transfers, each in its own goroutine.
func (o *OSD) pullLoop(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case job := <-o.pulls.jobs:
			running.Go(func() { o.runPull(ctx, job) })
		case <-ctx.Done():
			return nil
		}
	}
}

func (o *OSD) runPull(ctx context.Context, job pullJob) {
	if job.done != nil {
		job.done <- o.pullAnew(ctx, job)
		return
	}
	if err := o.pull(ctx, job); err != nil && ctx.Err() == nil {
		o.log.Warn("snapshot transfer of a placement group failed; the leader will retry", "pg", job.g.id, "from", osdID(job.m.GetFrom()), "err", err)
		job.g.send(&raftpb.Message{
			Type: raftpb.MsgSnapStatus.Enum(), From: proto.Uint64(o.member()), To: proto.Uint64(job.m.GetFrom()), Term: proto.Uint64(job.m.GetTerm()),
		})
	}
}

// pull replaces a replica by the leader's snapshot.
func (o *OSD) pull(ctx context.Context, job pullJob) error {
	start := time.Now()
	var t *transfer
	var g *group
	err := o.pulls.transfers.do(ctx, func() (err error) {
		for range transferTries {
			t = &transfer{g: job.g, from: osdID(job.m.GetFrom()), term: job.m.GetTerm(), rewrite: job.done != nil}
			if err = t.receive(ctx); err == nil {
				g, err = t.install(ctx)
			}
			if !errors.Is(err, errReplicaMoved) {
				break
			}
		}
		return err
	})
	job.g.mu.Lock()
	job.g.pulling = false
	job.g.mu.Unlock()
	switch {
	case errors.Is(err, errCameBefore) && job.done == nil:
		rare.Hit(rare.TransferOvertaken)
		return o.tellRaft(job.g, job.m, t.head)
	case err != nil:
		return err
	}
	rare.Hit(rare.TransferInstalled)
	o.log.Debug("pulled a placement group", "pg", g.id, "from", t.from, "index", t.head.Index, "keys", t.keys, "bodies", t.bodies, "took", time.Since(start).Round(time.Millisecond))
	return o.tellRaft(g, job.m, t.head)
}

// tellRaft gives raft the snapshot message again, as of what came: it answers
// that it has that already.
func (o *OSD) tellRaft(g *group, m *raftpb.Message, head *GroupHead) error {
	m.Snapshot.Metadata.Index, m.Snapshot.Metadata.Term, m.Snapshot.Metadata.ConfState = &head.Index, &head.Term, head.Members
	m.Term = proto.Uint64(max(m.GetTerm(), head.Term))
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.rn.Step(m); err != nil {
		return fmt.Errorf("tell raft: %w", err)
	}
	return g.process()
}
