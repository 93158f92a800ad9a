package holders

import (
	"reflect"
	"slices"
	"sync/atomic"

	"pillarbox/objstore"
)

// placement holds the acting sets of a map's data pools. It is immutable.
type placement struct {
	osds   []objstore.OSDInfo // without the fields that a start or a failure changes
	pools  []objstore.Pool
	acting map[int][][]int // sorted; by pool ID and group
}

// lastPlacement saves most map changes from running CRUSH for every group.
var lastPlacement atomic.Pointer[placement]

func placementOf(cm *objstore.Map) *placement {
	cm = cm.Clone()
	for i := range cm.OSDs {
		o := &cm.OSDs[i]
		o.Up, o.UpAt, o.DownAt, o.Starts, o.Run = false, 0, 0, 0, ""
	}
	if p := lastPlacement.Load(); p != nil && slices.Equal(p.osds, cm.OSDs) && reflect.DeepEqual(p.pools, cm.Pools) {
		return p
	}
	p := &placement{cm.OSDs, cm.Pools, map[int][][]int{}}
	for i := range cm.Pools {
		if pool := &cm.Pools[i]; pool.Kind == objstore.DataPool && pool.Outside == nil {
			for pg := range uint32(pool.PGs) {
				p.acting[pool.ID] = append(p.acting[pool.ID], slices.Sorted(slices.Values(cm.Acting(pool, pg))))
			}
		}
	}
	lastPlacement.Store(p)
	return p
}
