package replica

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

func TestLearnerContinuesOnlyAfterAllVotersAreLost(t *testing.T) {
	rs := startSet(t)
	self := rs.member()
	g := &Group{set: rs, members: &raftpb.ConfState{Voters: []uint64{self + 1, self + 2}, Learners: []uint64{self}}}
	for _, lost := range [][]int{nil, {1}} {
		if m := g.withoutLost(lost); m != nil {
			t.Errorf("without %v, the learner chooses %v", lost, m)
		}
	}
	if m := g.withoutLost([]int{1, 2}); !slices.Equal(m.GetVoters(), []uint64{self}) {
		t.Errorf("without any voter, the learner chooses %v", m)
	}
}
