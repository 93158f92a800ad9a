package cluster

import (
	"os"
	"slices"
	"testing"
	"time"

	"pillarbox/test/harness"
)

func TestDrillLeavesIdleStoreAlone(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	files, _ := r.nodeInBucket()
	bodies, restore := r.externalBodies(), []string{"restore", "--from", r.path("cloud.json"), "--data", r.path("drill")}
	r.refused(7, "--copy", restore...)

	r.run(r.with(append(restore, "--copy")...)...)
	point, drill := r.up("drill")
	r.sameText(point, files)
	r.must(os.RemoveAll(point + "/" + sealedAccount))
	r.run("trash", "purge", "--yes", point)
	r.stop(drill)
	r.run("fsck", "--data", r.path("drill"))

	if now := r.externalBodies(); !slices.Equal(now, bodies) {
		t.Errorf("the bucket had %q, and has %q", bodies, now)
	}
	r.write(r.point, map[string]string{sealedAccount + "/4": "the store still ships"}, files)
	r.sameText(r.point, files)
}

func TestReplacedStoreDeletesNoBodies(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(bareCluster(t))
	files, old := r.nodeInBucket()
	r.stop(old)
	r.run(r.with("restore", "--force", "--from", r.path("cloud.json"), "--data", r.path("restored"))...)

	point, old := r.up("node", append([]string{"--ship", "off"}, r.pool...)...)
	r.must(os.Truncate(point+"/"+sealedAccount+"/1", 0))
	r.awaitLogText(old, "has taken this store over")
	old.Kill()
	point, _ = r.up("restored", r.pool...)
	r.sameText(point, files)
}

// The two shippers keep no record in the cluster, so only the shipped bookmarks show the loss.
func TestNextShipperInheritsBookmarks(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("set", "shipped")
	ship := func(name string, flags ...string) *daemon {
		return r.start(name, slices.Concat(r.with("ship", "--conf", r.admin, "--data", r.path(name)), r.pool, flags)...)
	}
	first := ship("a")
	r.shippedUntil(r.path("a"), time.Now())
	rollBack := r.snapshot(r.all[1], r.all[0])
	r.awaitUp()
	point, mount := r.mount("mx")
	files := map[string]string{}
	r.write(point+"/"+plainAccount, map[string]string{"large": oldText(1, 100_000), "small": oldText(2, 3000)}, files)
	r.shippedUntil(r.path("a"), time.Now())
	first.Kill()
	r.stop(mount)
	rollBack()
	r.awaitUp()

	ship("b", "--take-over")
	r.awaitHealthDetail("the cluster has lost shipped changes")
	r.run(r.with("restore", "--from", r.path("cloud.json"), "--account", plainAccount, "--to", r.path("account"))...)
	r.sameText(r.path("account"), files)
}
