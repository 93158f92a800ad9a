package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/mon/monapi"
	"pillarbox/test/harness"
)

// liveUpgrade is a store of the last release with a mount, backups and log shipping.
type liveUpgrade struct {
	*restoreTest
	mounted *daemon
	shipper *daemon   // on a single node, the mount
	shipped func()    // returns when all committed changes are in the external pool
	others  []*daemon // that are restarted before the mount is reloaded, in this order
	store   []string  // selects the store for a backup
}

func fromReleasesWithBackups(t *testing.T, test func(*restoreTest)) {
	harness.Long(t)
	for _, release := range releases[1:] {
		t.Run(release, func(t *testing.T) { test(newRestoreTest(clusterOfRelease(t, release))) })
	}
}

// TestUpgradeLiveNode reloads a busy single-node store of the last release into the current
// program, which continues its backups and its log shipping. A supervisor runs until the
// unmount, so it may be of the second release.
func TestUpgradeLiveNode(t *testing.T) {
	harness.Long(t)
	last := harness.NewestRelease()
	for supervisor, reloads := range map[string][]string{secondRelease: {sixthRelease, last}, last: {last}} {
		t.Run(supervisor, func(t *testing.T) { upgradeLiveNode(newRestoreTest(clusterOfRelease(t, supervisor)), reloads) })
	}
}

func upgradeLiveNode(r *restoreTest, reloads []string) {
	var d *daemon
	r.point, d = r.up("node", slices.Concat([]string{"--retention", "1d", "--durability", "remote"}, r.pool, r.withoutBodies())...)
	for _, release := range reloads {
		r.bin = harness.ReleasedBinary(r.t, release)
		r.run("reload", "--binary", r.bin, r.point)
	}
	u := &liveUpgrade{restoreTest: r, mounted: d, shipper: d, store: []string{"--data", r.path("node")}}
	u.shipped = func() { r.must(syncDir(r.point)) }
	u.check()
}

// TestUpgradeLiveCluster is TestUpgradeLiveNode with a rolling restart of a cluster.
func TestUpgradeLiveCluster(t *testing.T) {
	r := newRestoreTest(clusterOfRelease(t, harness.NewestRelease()))
	r.found(3)
	r.healthy(3)
	u := &liveUpgrade{restoreTest: r, others: slices.Clone(r.all)}
	u.shipped = func() { r.shippedUntil(r.path("copy"), time.Now()) }
	r.adminCommand("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.adminCommand("pool", "set", "/", "cloud")
	r.adminCommand("set", "shipped")
	r.point, u.mounted = r.mount("mx", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"))
	access := append([]string{"--conf", r.path("client.mx")}, r.pool...)
	u.shipper = r.start("ship", slices.Concat(r.with("ship", "--data", r.path("copy"), "--retention", "1d"), access, r.withoutBodies())...)
	u.others, u.store = append(u.others, u.shipper), append(access, "--work-dir", r.path("work"))
	u.check()
}

const shipNoBodies = "--ship-bodies=off"

// withoutBodies makes a release ship no bodies of OSD pools, which the second release never does.
func (r *restoreTest) withoutBodies() []string {
	if r.runsRelease(secondRelease) {
		return nil
	}
	return []string{shipNoBodies}
}

func (u *liveUpgrade) check() {
	u.fill()
	trashed := map[string]string{}
	u.write(u.point, map[string]string{sealedAccount + "/cur/trashed": oldText(7, 3000)}, trashed)
	u.must(errors.Join(os.Remove(filepath.Join(u.point, sealedAccount, "cur/trashed")), syncDir(filepath.Join(u.point, sealedAccount))))
	old, oldSealed := u.tree(u.point), u.tree(filepath.Join(u.point, sealedAccount))
	u.protect()
	time.Sleep(2 * time.Millisecond) // timestamps are rounded up
	at := []string{"--at", time.Now().Format(time.RFC3339Nano)}

	u.upgradeUnderLoad()
	u.run("trash", "restore", "--until", at[1], filepath.Join(u.point, sealedAccount))
	u.sameText(u.point, trashed)
	for _, account := range []string{sealedAccount, plainAccount} {
		dir := filepath.Join(u.point, account)
		u.write(dir, map[string]string{"cur/2": oldText(20, 6000), "cur/5": oldText(21, 200_000)}, map[string]string{})
		u.must(errors.Join(os.Remove(dir+"/cur/4"), syncDir(dir)))
	}
	current := u.tree(u.point)
	u.protect()

	if out := u.run(u.with("backup", "verify", "--from", u.path("backups"))...); strings.Count(out, ": complete") != 2 {
		u.t.Errorf("verify does not find a complete backup of each release:\n%s", out)
	}
	u.inspectBackup("old", func(point string) { u.wantTree(point, old) }, at...)
	u.inspectBackup("current", func(point string) { u.wantTree(point, current) })

	rebuild := u.with("rebuild", "--from", u.path("cloud.json"))
	u.run(slices.Concat(rebuild, at, []string{"--account", sealedAccount, "--to", u.path("account")})...)
	u.wantTree(u.path("account"), oldSealed)
	u.shipBodies()
	point, d := u.rebuilt(u.with(u.pool...))
	u.wantTree(point, current)
	u.stop(d)
	u.run("fsck", "--data", u.path("data"))
}

// protect writes a backup, and waits until everything is shipped.
func (u *liveUpgrade) protect() {
	u.run(append(u.with("backup", "--to", u.path("backups")), u.store...)...)
	u.shipped()
}

// upgradeUnderLoad replaces every process while mail arrives. No call may fail, and an
// open file keeps its lock and its unsynced data.
func (u *liveUpgrade) upgradeUnderLoad() {
	t, seed := u.t, harness.Seed(u.t)
	p := newPost(t)
	p.domain, p.pause = "load.org", 300*time.Millisecond
	p.work(u.point, "user", 1, seed)
	mbox := p.appendUnderLock(sealedAccount+"/mbox", lockWithFlock, []string{u.point}, seed)
	p.goesOn(u.cluster, "before the upgrade")
	u.bin = harness.Binary(t)
	for _, d := range u.others {
		u.stop(d)
		u.restart(d)
		harness.Eventually(t, "health warns only of the bodies that are not shipped", func() bool {
			st := u.fullStatus() // the command exits with 1 once a shipper has counted those bodies
			return len(st.Checks) == 1 && st.Checks[0].Code == "POOL_NOT_COVERED" &&
				!slices.ContainsFunc(st.OSDs, func(o monapi.OSDStatus) bool { return !o.Up || o.Report == nil })
		})
		p.goesOn(u.cluster, "with the new "+d.name)
	}

	const heldName = sealedAccount + "/held"
	held, rival := u.openFile(filepath.Join(u.point, heldName)), u.openFile(filepath.Join(u.point, heldName))
	u.must(unix.Flock(int(held.Fd()), unix.LOCK_EX))
	_, err := held.WriteString(oldText(30, 9000))
	u.must(err)
	u.run("reload", "--binary", u.bin, u.point)
	harness.Eventually(t, "the worker runs the current program", func() bool {
		running, _ := os.Stat(fmt.Sprintf("/proc/%d/exe", u.mounted.WorkerPid())) // the old worker may be exiting
		want, err := os.Stat(u.bin)
		u.must(err)
		return os.SameFile(running, want)
	})
	if err := unix.Flock(int(rival.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
		t.Errorf("taking a lock that was held before the reload: %v", err)
	}
	_, err = held.WriteString(oldText(31, 9000))
	u.must(errors.Join(err, held.Sync(), held.Close(), rival.Close()))
	u.sameText(u.point, map[string]string{heldName: oldText(30, 9000) + oldText(31, 9000)})

	p.goesOn(u.cluster, "after the reload")
	store := []string{"--conf", u.admin}
	if len(u.others) == 0 {
		store = u.store
	}
	u.awaitText(u.printed(append([]string{"upgrade"}, store...)...), "^"+upToDate) // nobody is behind
	p.end()
	if len(p.failed) > 0 {
		t.Errorf("calls failed during the upgrade: %s", p)
	}
	p.verify(u.point)
	mbox.verify(u.point, mbox.records())
	u.must(syncDir(u.point + "/load.org/user-0"))
}

// shipBodies adds the bodies in OSD pools, which the earlier release did not ship, and stops the shipper.
func (u *liveUpgrade) shipBodies() {
	dryRun := []string{"rebuild", "--from", u.path("cloud.json"), "--dry-run"}
	u.stop(u.shipper)
	u.refused(9, "", dryRun...)
	u.shipper.args = slices.DeleteFunc(u.shipper.args, func(arg string) bool { return arg == shipNoBodies })
	u.shipper.args = slices.Insert(u.shipper.args, 1, "--ship-bodies", "on")
	u.restart(u.shipper)
	u.shipper.Await("the shipped data is complete", func() bool { _, err := u.try(u.with(dryRun...)...); return err == nil })
	u.stop(u.shipper)
}
