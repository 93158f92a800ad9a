package session

import "pillarbox/objstore"

// layout assigns volumes to metadata groups. The client's layout follows the cluster
// map one split at a time, because each split divides the client's state for that
// group (split.go). A layout is immutable.
type layout struct {
	first   uint32   // number of groups that the pool was created with
	strides []uint32 // by group; see objstore.Pool.Stride. 0: the group has not split off yet
}

func layoutOf(meta *objstore.Pool) *layout {
	l := &layout{first: uint32(meta.InitialPGs()), strides: make([]uint32, meta.PGs)}
	for pg := range l.strides {
		l.strides[pg] = meta.Stride(uint32(pg))
	}
	return l
}

// group returns the group that holds a volume.
func (l *layout) group(v objstore.VolumeID) uint32 {
	hash := v.Hash()
	for stride := l.first; ; stride *= 2 {
		if pg := uint32(hash % uint64(stride)); l.strides[pg] <= stride {
			return pg
		}
	}
}

// splits returns how often a group's volumes have been divided.
func (l *layout) splits(pg uint32) int { return objstore.SplitCount(l.strides[pg], l.first) }

// split returns the layout after a group has split, and the new group.
func (l *layout) split(pg uint32) (next *layout, child uint32) {
	stride := l.strides[pg]
	child = pg + stride
	next = &layout{first: l.first, strides: make([]uint32, max(len(l.strides), int(child)+1))}
	copy(next.strides, l.strides)
	next.strides[pg], next.strides[child] = 2*stride, 2*stride
	return next, child
}

// groups lists all groups.
func (l *layout) groups() []uint32 {
	pgs := make([]uint32, 0, len(l.strides))
	for pg, stride := range l.strides {
		if stride != 0 {
			pgs = append(pgs, uint32(pg))
		}
	}
	return pgs
}
