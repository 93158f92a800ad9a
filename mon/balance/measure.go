package balance

import "pillarbox/objstore"

const (
	// replicasPerOSD is enough for the balancer to fill disks of mixed sizes to 90%. Each
	// metadata group costs Raft heartbeats and a lease per client, so more is not better.
	replicasPerOSD = 24
	// smallCluster is the number of OSDs that the default group counts are made for.
	smallCluster = 8
)

// RecommendedPGs returns the number of placement groups that a pool should have. It is
// never below the current or pending count.
func RecommendedPGs(m *objstore.Map, pool *objstore.Pool) int {
	have, osds := max(pool.PGs, pool.TargetPGs), 0
	for i := range m.OSDs {
		if eligible(pool, &m.OSDs[i]) {
			osds++
		}
	}
	if pool.Outside != nil || osds <= max(smallCluster, pool.Size) || have*pool.Size >= osds*replicasPerOSD {
		return have
	}
	n := pool.InitialPGs()
	for n*pool.Size < osds*replicasPerOSD && 2*n <= objstore.MaxPGs {
		n *= 2
	}
	return max(n, have)
}

// Usable estimates the fraction of a pool's capacity that is in use when its first
// OSD is full. It is 0 for a pool that no OSD holds.
func Usable(m *objstore.Map, pool *objstore.Pool, u Usage) float64 {
	order := newPlanner(m, u).layout(pool).byFill()
	if len(order) == 0 || order[len(order)-1].load == 0 {
		return 0
	}
	return min(1, 1/order[len(order)-1].fill())
}
