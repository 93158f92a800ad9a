package osd

import "pillarbox/objstore"

// PoolSpace returns the space of each pool by its ID, as of the last flush. Logical
// sizes are 0 until counted is true.
func (o *OSD) PoolSpace() (pools map[int]objstore.PoolSpace, counted bool) {
	pools = map[int]objstore.PoolSpace{}
	for id, u := range o.PoolUse() {
		pools[id] = objstore.PoolSpace{Stored: u.Bytes}
	}
	return pools, false
}
