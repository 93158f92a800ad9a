package osd

import (
	"errors"
	"path/filepath"
	"testing"

	"pillarbox/internal/core/lostgroup"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

func TestLostGroupIsReplacedWithoutItsOldReplica(t *testing.T) {
	t.Parallel()
	f := newFabric(t, 1)
	f.makeVolumes(0, 1)
	pg, top := f.m.Group(1), objstore.VolumeRoot(1)
	f.stop(0)
	f.setMap(func(m *objstore.Map) {
		m.OSDs = []objstore.OSDInfo{{ID: 1, Host: "h1", Run: "a", Weight: 1, Up: true, In: true}}
	})
	o := f.start(1)
	if !lostgroup.Set(o.AbsentGroups()).Has(pg) {
		t.Error("an empty OSD claims a replica")
	}
	f.setMap(func(m *objstore.Map) {
		m.LostGroups = []objstore.LostGroup{{PG: pg, Stride: m.Meta().Stride(pg), Count: 1, Epoch: m.Epoch + 1, Creator: "a"}}
	})
	if lostgroup.Set(o.AbsentGroups()).Has(pg) {
		t.Error("the creator denies the group, so a second OSD could create it too")
	}
	harness.Eventually(t, "the new group serves", func() bool { return o.Stats().Leads == 1 })
	if _, err := o.GetAttr(t.Context(), pg, top); !errors.Is(err, objstore.Unavailable) {
		t.Errorf("an account that has no volume yet: %v, want Unavailable", err)
	}

	f.setMap(func(m *objstore.Map) { m.OSDs = append(m.OSDs, objstore.OSDInfo{ID: 0, Host: "h0"}) })
	old, err := Open(t.Context(), Options{Dir: filepath.Join(f.dir, "osd.0"), Map: f.m, Reserve: 1 << 20, Peers: f.ends[1]})
	if err == nil {
		err = old.Close()
	}
	if !errors.Is(err, objstore.NotPermitted) {
		t.Errorf("start with a replica of the lost group: %v, want NotPermitted", err)
	}
}
