package osd

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// rotEverywhere damages a flushed chunk on some OSDs, and returns its contents.
func rotEverywhere(t *testing.T, id objstore.ChunkID, osds ...*OSD) (data []byte) {
	t.Helper()
	for _, o := range osds {
		loc, err := o.eng.Locate(id)
		require(t, err)
		data, err = o.fetchChunk(id)
		require(t, err)
		rot(t, o, loc, 1000)
	}
	return data
}

func awaitReported(t *testing.T, id objstore.ChunkID, osds ...*OSD) {
	t.Helper()
	for _, o := range osds {
		harness.Eventually(t, "the OSD reports the damage", func() bool { return slices.Contains(o.Stats().BadChunks, id) })
	}
}

func TestTransferPassesLostBody(t *testing.T) {
	t.Parallel()
	f, pg, follower := absentFollower(t, 5)
	leader := f.leader(pg)
	ids := storedBodies(t, leader, pg)
	lost, repairable := ids[22], ids[23]
	data := rotEverywhere(t, lost, f.all()...)
	rotEverywhere(t, repairable, leader)

	f.start(follower)
	awaitReported(t, lost, f.all()...)
	f.stop(follower)
	o := f.start(follower)
	for _, id := range ids {
		if _, err := o.fetchChunk(id); id == lost && !errors.Is(err, objstore.Corrupt) || id != lost && err != nil {
			t.Errorf("chunk %v, of which %v is lost: %v", id, lost, err)
		}
	}

	require(t, recoveryStore{leader}.ReplaceBody(lost, data))
	got := make([]byte, len(data))
	if err := o.ReadChunk(t.Context(), pg, lost, 0, got); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read after a good copy has appeared: %v", err)
	}
	harness.Eventually(t, "the report ends", func() bool { return o.Stats().Bad == 0 })
	f.stop(follower)
	wantBodies(t, f.start(follower), len(ids))
}

// The leader does not ask an OSD that the map has as down, so it declares the body lost.
func TestReplacedReplicaKeepsLastGoodBody(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	f.fill(1, 3)
	pg := f.m.Group(1)
	victim := f.osds[f.m.Acting(f.m.Meta(), pg)[2]]
	f.setMap(func(m *objstore.Map) { m.OSD(victim.opt.ID).Up = false })
	id := storedBodies(t, victim, pg)[1]
	data := rotEverywhere(t, id, slices.DeleteFunc(f.all(), func(o *OSD) bool { return o == victim })...)
	harness.Eventually(t, "the replica is replaced", func() bool { return victim.Replace(t.Context(), pg, f.leader(pg).opt.ID) == nil })
	leader := f.leader(pg)
	awaitReported(t, id, leader)

	// A former member sends this request before it deletes its replica.
	f.setMap(func(m *objstore.Map) { m.OSD(victim.opt.ID).Up = true })
	if _, _, err := leader.Members(t.Context(), pg); !errors.Is(err, objstore.Elsewhere) {
		require(t, err)
	}
	for _, o := range []*OSD{victim, leader} {
		if got, err := o.fetchChunk(id); err != nil || !bytes.Equal(got, data) {
			t.Errorf("osd.%d lacks the body: %v", o.opt.ID, err)
		}
	}
}

func TestRecoveryPassesLostChunk(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	f.setMap(func(m *objstore.Map) { m.Flags = []string{objstore.FlagNoRecover} })
	o := f.osds[0]
	lost, data := f.putOn(1, 1, 0)
	intact, _ := f.putOn(1, 2, 0)
	rotEverywhere(t, lost, o)
	f.setMap(func(m *objstore.Map) { m.Flags = nil })
	harness.Eventually(t, "recovery ends and reports the loss", func() bool {
		s := o.Stats()
		return f.has(1, intact)+f.has(2, intact) == 2 && s.LostChunks == 1 && s.Missing == 0 && !s.Unchecked
	})
	require(t, o.PutChunk(t.Context(), lost, data))
	harness.Eventually(t, "the repaired chunk is copied, and the report ends", func() bool {
		return f.has(1, lost)+f.has(2, lost) == 2 && o.Stats().Bad == 0
	})
}
