// Package rare counts how often the process takes paths that only faults and races
// reach. A path that a simulator never reaches is a gap in the simulator.
//
// It counts only with the build tag sim. Otherwise Hit compiles to nothing.
package rare

import "sync/atomic"

// Path identifies a rare path.
type Path uint8

// The paths. Their descriptions are in names.
const (
	ReplayAfterFailover Path = iota
	paths
)

var names = [paths]string{
	ReplayAfterFailover: "replay after failover",
}

func (p Path) String() string { return names[p] }

var counts [paths]atomic.Uint64

// Hit counts one pass through a path.
func Hit(p Path) {
	if enabled {
		counts[p].Add(1)
	}
}

// Counts returns the count of every path since the process started, including zeros.
func Counts() map[Path]uint64 {
	all := make(map[Path]uint64, paths)
	for p := range paths {
		all[p] = counts[p].Load()
	}
	return all
}
