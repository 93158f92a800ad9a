//go:build scale

package disks

import "testing"

// benchDeliveries also uses slower disks, because a small machine's CPUs can limit nine OSDs.
func benchDeliveries(t *testing.T, osds int) {
	reference := New(t)
	c, disks := emptyCluster(t, osds)
	store := load{root: c.mount().Mount, accounts: 128, workers: 32}
	ext4 := store
	ext4.root = reference.Dir
	store.warm(t)
	ext4.warm(t)
	row := func(name string, timing Timing) {
		want, _ := deliveryRate(t, ext4, timing, reference)
		got, spent := deliveryRate(t, store, timing, disks...)
		report("%s: %.0f per second, %.2f times ext4 on one disk (%.0f) %v", name, got, got/want, want, spent)
	}
	row("hard disks", hardDisk)
	row("disks at a quarter of the speed", Timing{4 * hardDisk.Seek, 4 * hardDisk.Flush, hardDisk.Rate / 4})
}

func deliveryRate(t *testing.T, l load, timing Timing, disks ...*Disk) (float64, cost) {
	setTiming(disks, timing)
	defer setTiming(disks, Timing{})
	var delivered int
	spent := measure(t, func() { delivered = len(l.alone(t)) }, disks...)
	return float64(delivered) / spent.seconds, spent
}
