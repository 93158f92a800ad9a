package osd

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"pillarbox/objstore"
)

// quorum returns the configuration of a group that this OSD leads. Called with mu held.
//
// A voter is current if it responds and has every entry that was committed a second
// or two ago. The delay keeps a follower that is a few messages behind a busy leader
// from counting as missing.
func (g *group) quorum() objstore.Quorum {
	var current []uint64
	g.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if !p.IsLearner && g.present(id) && p.State == tracker.StateReplicate && p.Match >= g.commitMarks[0] {
			current = append(current, id)
		}
	})
	return objstore.Quorum{
		PGs: []uint32{g.id}, Voters: osdIDs(g.members.GetVoters()), Outgoing: osdIDs(g.members.GetVotersOutgoing()), Current: osdIDs(current),
	}
}

// addQuorum merges groups with equal configurations, which keeps heartbeats small.
func (s *Stats) addQuorum(q objstore.Quorum) {
	for i := range s.Quorums {
		if have := &s.Quorums[i]; slices.Equal(have.Voters, q.Voters) && slices.Equal(have.Outgoing, q.Outgoing) && slices.Equal(have.Current, q.Current) {
			have.PGs = append(have.PGs, q.PGs...)
			return
		}
	}
	s.Quorums = append(s.Quorums, q)
}
