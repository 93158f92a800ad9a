package mon

import (
	"fmt"
	"slices"

	"pillarbox/objstore"
)

// checkCoverage warns about file data that log shipping leaves out. Only the shipper counts the files.
func (st *Status) checkCoverage(cm *objstore.Map) {
	if !cm.HasFlag(objstore.FlagShipped) {
		return
	}
	var pools []string
	for _, p := range cm.Pools {
		if p.Kind == objstore.DataPool && p.Outside == nil && st.holdsFileData(p.ID) {
			pools = append(pools, fmt.Sprintf("a rebuild cannot restore the files in pool %s; 'pillarbox health detail --data DIR' on the shipping host counts them", p.Name))
		}
	}
	st.note(string(objstore.PoolNotCovered), HealthWarn, "log shipping does not cover the files in %d pools", pools)
}

func (st *Status) holdsFileData(pool int) bool {
	return slices.ContainsFunc(st.OSDs, func(o OSDStatus) bool {
		return o.Report != nil && o.Report.Space != nil && o.Report.Space.Pools[pool].Logical > 0
	})
}
