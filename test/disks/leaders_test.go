//go:build scale

package disks

import (
	"path/filepath"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// benchLeaders delivers to cold accounts, before and after an OSD dies.
func benchLeaders(t *testing.T, messages int) {
	c, disks := agedCluster(t, messages)
	host := c.mount()
	harness.Run(t, "quota", "set", filepath.Join(host.Mount, domainName(0)), "1TiB")
	host.Term()
	restartCold(c, disks...)
	host.Restart()
	w := leaderWatch{c, map[uint32]int{}}
	harness.Eventually(t, "the leaders settle after the start", func() bool { return w.changesWithin(5*time.Second) == 0 })

	l := load{root: host.Mount, accounts: mail{messages}.accounts(), workers: 8, pause: 100 * time.Millisecond}
	row := func(name string, length time.Duration) {
		var changes int
		var times latencies
		spent := measure(t, func() { times = l.during(t, func() { changes = w.changesWithin(length) }) }, disks...)
		report("%s: running OSDs lost %d leaderships in %.0f s; deliveries: %v %v", name, changes, length.Seconds(), times, spent)
	}
	row("cold accounts", 2**sample)
	for _, d := range disks {
		d.Evict()
	}
	c.osds[2].Kill()
	for pg, leader := range w.leaders {
		if leader == 2 {
			w.leaders[pg] = orphaned
		}
	}
	row("after an OSD was killed", 3**sample)
}

// orphaned marks a group whose leader was killed. The winner of its election may hand it
// over to the preferred OSD, so its changes do not count.
const orphaned = -1

// leaderWatch follows the leaders in the OSDs' reports.
type leaderWatch struct {
	cluster *cluster
	leaders map[uint32]int // by group
}

func (w leaderWatch) changesWithin(d time.Duration) (changes int) {
	within(d, func() bool {
		for pg, claims := range w.claims() {
			last, known := w.leaders[pg]
			if len(claims) > 1 || last == orphaned { // of two reports, one is stale
				continue
			}
			if known && last != claims[0] {
				changes++
			}
			w.leaders[pg] = claims[0]
		}
		return false
	})
	return changes
}

// claims returns the OSDs that report to lead each group.
func (w leaderWatch) claims() map[uint32][]int {
	claims := map[uint32][]int{}
	for _, o := range w.cluster.status().OSDs {
		if o.Report == nil {
			continue
		}
		for _, q := range o.Report.Quorums {
			for _, pg := range q.PGs {
				claims[pg] = append(claims[pg], o.ID)
			}
		}
	}
	return claims
}
