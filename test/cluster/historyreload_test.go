package cluster

import (
	"fmt"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// TestHistoriesThroughReloads is TestHistories with reloads and crashed workers as the faults.
func TestHistoriesThroughReloads(t *testing.T) {
	testHistoriesWith(t, withSplitFaults, func(b *broken, hosts []*host) []func() string {
		return []func() string{
			func() string { return b.reloadAll(hosts) },
			func() string {
				b.beginSplit(b.groupCount("meta") + historySplit)
				return b.killOSD() + " in a split, and " + b.reloadAll(hosts)
			},
			b.killWorker,
		}
	})
}

// reloadAll reloads all mounts at the same moment.
func (b *broken) reloadAll(hosts []*host) string {
	for range 3 {
		var reloads errgroup.Group
		for _, on := range hosts {
			reloads.Go(func() error { _, err := b.try("reload", on.point); return err })
		}
		if err := reloads.Wait(); err != nil {
			b.t.Error(err)
		}
	}
	return "reload all mounts"
}

func (b *broken) killWorker() string {
	d := b.any(b.mounts)
	if err := unix.Kill(d.WorkerPid(), unix.SIGKILL); err != nil {
		b.t.Error(err)
	}
	return fmt.Sprint("kill -9 the worker of ", d.name)
}
