package osd

import (
	"testing"

	"pillarbox/objstore"
	"pillarbox/osd/coherence"
	"pillarbox/test/harness"
)

// TestHandOver stops a leader right after its client, as the shutdown of a server does.
func TestHandOver(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 3)
	harness.Eventually(t, "three voters everywhere", f.whole)
	f.makeVolumes(0, 1)
	pg := f.m.Group(1)
	old := f.leader(pg)
	l := listen(t, old, 11)
	if _, err := old.Apply(l.ctx(t), pg, objstore.Request{Session: 11, Seq: 1}, create("first"), objstore.Committed); err != nil {
		t.Fatal(err)
	}
	f.setMap(func(m *objstore.Map) { m.OSD(old.opt.ID).Up = false })
	l.sub.Close()
	if err := old.HandOver(t.Context()); err != nil || leads(old, pg) {
		t.Fatalf("the OSD has not handed over: %v", err)
	}
	f.stop(old.opt.ID)
	next := f.leader(pg)
	began := next.replicas.Ticks()
	if got := seen(t, f.host(12)); len(got) != 1 {
		t.Errorf("the next leader has %v", got)
	}
	if waited := next.replicas.Ticks() - began; waited > coherence.LeaseTicks/2 {
		t.Errorf("the next leader waited %d ticks for the closed session", waited)
	}
}
