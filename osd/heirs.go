package osd

import (
	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
)

// A snapshot or a removal can involve a different span than the local replica has,
// because the group may have split meanwhile. These functions keep every stored volume
// in exactly one local replica. They need makeMu and flushMu.

// overlaps reports whether the span includes another group that has, or once had, a
// replica on this OSD.
func (o *OSD) overlaps(sp span) bool {
	for pg := sp.pg + sp.stride; pg < objstore.MaxPGs; pg += sp.stride {
		if _, had := o.terms[pg]; had || o.groups[pg].Load() != nil {
			return true
		}
	}
	return false
}

// storedSpan returns the span to delete when a replica leaves. A replica that holds no
// volumes may still have the remains of an interrupted transfer. It also needs g.mu.
func (g *group) storedSpan() span {
	sp := g.flushedSpan()
	for !g.hard.holdsVolumes() && (!sp.contains(sp.pg) || g.osd.overlaps(sp)) {
		sp.stride *= 2
	}
	return sp
}

// heir is a child whose split entry a replica has skipped by installing a snapshot.
// It keeps the child's outdated volumes until it receives a snapshot of its own or leaves.
type heir struct {
	span    span
	lostLog bool // the OSD may have acknowledged entries of the child, so it must not vote
}

// heirs lists the children that have split off when a replica moves to a snapshot's
// span. It needs g.mu.
func (g *group) heirs(next span) (heirs []heir) {
	for sp := g.flushedSpan(); g.hard.holdsVolumes() && sp.stride < next.stride; sp.stride *= 2 {
		rare.Hit(rare.SplitSkipped)
		heirs = append(heirs, heir{span{sp.pg + sp.stride, sp.first, 2 * sp.stride}, !g.mayVote()})
	}
	return heirs
}

func (h heir) record() groupRecord {
	return groupRecord{members: &raftpb.ConfState{}, stride: h.span.stride}
}

// heirWrites returns the records of the heirs, to be committed with the parent's.
func (o *OSD) heirWrites(heirs []heir) (writes []kv, err error) {
	for _, h := range heirs {
		writes = append(writes, kv{groupKey(h.span.pg), h.record().encode()})
		if h.lostLog {
			more, err := o.setTransfer(h.span.pg, &transferRecord{lostLog: true, index: 1, span: h.span})
			if err != nil {
				return nil, err
			}
			writes = append(writes, more...)
		}
	}
	return writes, nil
}

func (o *OSD) startHeirs(heirs []heir) error {
	for _, h := range heirs {
		g, err := newGroup(o, h.span.pg, h.record())
		if err != nil {
			return err
		}
		if h.lostLog {
			g.catchUp.staged, g.catchUp.voteFrom = 1, 1
		}
		if err := g.start(); err != nil {
			return err
		}
		o.addReplica(g)
	}
	return nil
}

// reserve makes a stopped replica cover a span while the span's keys are rewritten or
// deleted; see coveredByAncestor. It needs g.mu.
func (g *group) reserve(sp span) { g.hard.stride = sp.stride }
