//go:build scale

package disks

import (
	"testing"

	"golang.org/x/sync/errgroup"
)

const (
	missedMessages = 1000
	missedSize     = 30_000
)

// benchCatchUp starts an OSD that has missed the same mail at each size, while more arrives.
func benchCatchUp(t *testing.T, messages int) {
	sequential, _ := sequentialRates(t, hardDisk)
	c, disks := agedCluster(t, messages)
	check(t, c.osds[2].Stop())
	root := c.mount().Mount
	var missed errgroup.Group
	missed.SetLimit(16)
	for i := range missedMessages {
		missed.Go(func() error { return deliver(maildir(root, i*7919%mail{messages}.accounts()), missedSize) })
	}
	check(t, missed.Wait())
	l := lightLoad(t, root)
	l.alone(t) // the OSDs flush, and shorten their logs
	disks[0].Evict()
	disks[1].Evict()
	disks[2].Remount()
	setTiming(disks, hardDisk)

	var o outcome
	before := cpuSeconds(t, c.osds[0], c.osds[1])
	times := l.during(t, func() { o = measureJob(t, func() { c.startOSD(2, disks[2].Dir) }, c.clean, disks...) })
	cpu, st, size := cpuSeconds(t, c.osds[0], c.osds[1], c.osds[2])-before, c.status(), mb(missedMessages*missedSize)
	report("%s, %.0f times a sequential write of the missed %.0f MB, %d of %d groups current, %.1f s of OSD CPU time; deliveries: %v %v",
		o.duration(), o.seconds*sequential/size, size, currentGroups(st), st.Pools[0].PGs, cpu, times, o.cost)
}
