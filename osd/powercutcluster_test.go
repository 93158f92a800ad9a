//go:build sim || lint

package osd

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/disk/faulty"
	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/simhook"
	"pillarbox/objstore"
	"pillarbox/osd/engine"
	"pillarbox/test/harness"
)

// TestClusterSurvivesPowerCuts hangs if an OSD waits for a sync.Mutex while time has to pass.
func TestClusterSurvivesPowerCuts(t *testing.T) {
	simhook.Prepare()
	synctest.Test(t, func(t *testing.T) {
		const osds = 3
		limits, random := tinyLimits, rand.New(rand.NewPCG(1, 1))
		limits.KeepEntries, limits.KeepBytes, limits.TransferBytes, limits.BatchItems = 2, 1, 4096, 8
		f := newFabric(t, osds)
		var disks [osds]*faulty.Disk
		var hooks [osds]*simhook.OSD
		for id := range osds {
			f.stop(id)
			dir := filepath.Join(f.dir, fmt.Sprint("osd.", id))
			d, err := faulty.New(faulty.Options{Dir: dir, Seed: uint64(id)})
			require(t, err)
			d.SetSyncDelay(20 * time.Millisecond)
			disks[id], hooks[id] = d, simhook.Register(dir, limits)
			f.start(id)
		}
		cutPower := func(id int) {
			f.detach(id)
			f.take(id)
			disks[id].Stop()
			require(t, hooks[id].Kill(synctest.Wait))
			require(t, disks[id].PowerCut())
		}
		defer func() {
			for id := range osds {
				cutPower(id)
				hooks[id].Unregister()
				require(t, disks[id].Close())
			}
		}()
		harness.Eventually(t, "three voters everywhere", f.whole)
		f.makeVolumes(0, 1)
		transfers, delivered := rare.Counts()[rare.TransferInstalled], 0
		for round := range 4 {
			absent := random.IntN(osds)
			cutPower(absent)
			delivered += len(f.deliverBodies(1, fmt.Sprint(round, "."), 8))
			for id := range osds {
				if id != absent && round%2 == 1 {
					cutPower(id)
					f.start(id)
				}
			}
			time.Sleep(2 * engine.FlushEveryForTest)
			f.start(absent)
			harness.Eventually(t, "all replicas follow", f.whole)
		}
		f.sameEverywhere()
		if got := len(f.names(objstore.VolumeRoot(1))); got != delivered {
			t.Errorf("%d of %d messages are left", got, delivered)
		}
		if rare.Counts()[rare.TransferInstalled] == transfers {
			t.Error("the limits forced no snapshot transfer")
		}
	})
}
