package cluster

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// sitePair returns a mounted primary and its standby, with one OSD each.
func sitePair(t *testing.T) (a *restoreTest, b *cluster, mount, replicator *daemon) {
	a, b = localRestoreTest(oneOSDCluster(t)), smallCluster(t, 1)
	a.point, mount = a.mount("mx", "key-file="+a.path("keys"))
	a.must(os.Mkdir(a.point+"/secret.org", 0o755))
	a.run("key", "encrypt", a.point+"/secret.org")
	return a, b, mount, b.start("replicate", "replicate", "--conf", b.admin, "--peer", a.admin)
}

// TestPrimaryGoesBack rolls the whole primary back. It then issues the same volume IDs, inode
// numbers and chunk IDs again, before the replicator sees it.
func TestPrimaryGoesBack(t *testing.T) { primaryGoesBack(t, false, false) }

func TestPrimaryGoesBackAndStandbyContinues(t *testing.T) {
	harness.Long(t)
	primaryGoesBack(t, true, false)
}

func TestPrimaryGoesBackAfterPromotion(t *testing.T) {
	harness.Long(t)
	primaryGoesBack(t, true, true)
}

func primaryGoesBack(t *testing.T, promote, early bool) {
	a, b, mount, replicator := sitePair(t)
	files := map[string]string{}
	deliver := func(name, newUser string) (toReusedAddress map[string]string) {
		awaitMount(mount, a.point)
		for _, account := range []string{plainAccount, sealedAccount, "secret.org/" + newUser} {
			for _, size := range []int{3000, 100_000} {
				a.write(a.point, map[string]string{fmt.Sprint(account, "/cur/", name, size): noise(size)}, files)
			}
		}
		toReusedAddress = map[string]string{}
		if name != "common" {
			a.write(a.point+"/secret.org/reused", map[string]string{"cur/" + name: noise(3000)}, toReusedAddress)
		}
		return toReusedAddress
	}
	restartPrimary := func(fn func()) {
		a.stop(mount)
		fn()
		a.awaitUp()
		a.restart(mount)
	}
	deliver("common", "old")
	b.awaitReplicated()
	var rollBack func()
	restartPrimary(func() { rollBack = a.snapshot(a.all[1], a.all[0]) })
	rescued := deliver("lost", "carol")
	b.awaitReplicated()
	replicator.Kill()
	before := maps.Clone(files)
	restartPrimary(rollBack)
	kept := deliver("new", "dave")

	if early {
		b.asAdmin("promote", "--force")
	}
	if b.restart(replicator); !early {
		b.awaitCode("STANDBY_AHEAD")
		b.wantRefusal("each site may have mail", "promote")
	}
	other, otherMount := b.mount("mx", "key-file="+a.path("keys"))
	a.sameText(other, before)
	primary, standby, point := a.cluster, b, a.point
	if promote && !early {
		b.asAdmin("promote", "--force")
	}
	if promote {
		a.awaitCode("SITE_SUPERSEDED")
		primary, standby, point, otherMount, rescued, kept = b, a.cluster, other, mount, kept, rescued
	}
	standby.stop(otherMount)
	standby.asAdmin(a.with("rejoin", "--peer", primary.admin)...)

	a.sameText(point, files)
	a.sameText(point+"/secret.org/reused", kept)
	apart, _ := filepath.Glob(point + "/secret.org/reused.rescued-*")
	all, _ := filepath.Glob(point + "/*/*/cur/*")
	if len(apart) != 1 || len(all) != len(files)+2 {
		t.Fatalf("after the rejoin, the messages are %q", all)
	}
	a.sameText(apart[0], rescued)
	standby.awaitReplicated()
	standby.healthy(1)
	fresh, _ := standby.mount("fresh", "key-file="+a.path("keys"))
	a.wantTree(fresh, a.tree(point))
}

// awaitUp waits until the only OSD leads all groups.
func (c *cluster) awaitUp() {
	c.t.Helper()
	harness.Eventually(c.t, "the OSD serves", func() bool {
		osds := c.fullStatus().OSDs
		return len(osds) == 1 && osds[0].Up && osds[0].Report != nil && osds[0].Report.Leads == c.firstMetaGroups
	})
}

func TestRejoinKeepsHeldMail(t *testing.T) {
	a, b, _, replicator := sitePair(t)
	deliver := func(point, account, name string) string {
		dir := filepath.Join(point, account)
		a.write(dir, map[string]string{"tmp/" + name: "text of " + name}, map[string]string{})
		a.must(errors.Join(os.MkdirAll(dir+"/cur", 0o755), os.Rename(dir+"/tmp/"+name, dir+"/cur/"+name), syncDir(dir)))
		return dir + "/cur/" + name
	}
	deliver(a.point, sealedAccount, "first")
	deliver(a.point, plainAccount, "first")
	a.asAdmin("hold", "set", "--keep", "7y", "--lock", a.point+"/secret.org")
	b.awaitReplicated()
	replicator.Kill()
	a.asAdmin("hold", "set", "--keep", "30d", "--lock", a.point+"/"+plainAccount)
	deliver(a.point, "secret.org/leaver", "removed")
	a.must(errors.Join(os.Remove(deliver(a.point, sealedAccount, "evidence")), os.Remove(deliver(a.point, plainAccount, "newly-held")), os.RemoveAll(a.point+"/secret.org/leaver")))

	b.asAdmin("promote", "--force")
	point, _ := b.mount("mx", "key-file="+a.path("keys"))
	b.restart(replicator)
	rejoin := a.with("rejoin", "--peer", b.admin)
	a.awaitFailure("pillarbox hold set --keep 30d --lock", rejoin...)
	a.wantRefusal("a locked hold", append(rejoin, "--force")...)
	b.asAdmin("hold", "set", "--keep", "30d", "--lock", point+"/"+plainAccount)
	a.asAdmin(rejoin...)

	b.asAdmin("hold", "export", point, b.path("export"))
	for _, name := range []string{"evidence", "newly-held", "removed"} {
		if out, _ := exec.Command("grep", "-rlx", "text of "+name, b.path("export"), point).Output(); strings.Count(string(out), "\n") != 1 {
			t.Errorf("message %s must be in the trash once, and is in %q", name, out)
		}
	}
	a.awaitReplicated()
	a.healthy(1)
	a.wantRefusal("takes its holds from the primary", "hold", "set", "--keep", "9y", a.point+"/secret.org")
}

func TestStandbyIsRepairedFromPrimary(t *testing.T) {
	a, b, _, _ := sitePair(t)
	small, large, files := noise(20_000), noise(200_000), map[string]string{}
	a.write(a.point, map[string]string{plainAccount + "/cur/small": small, plainAccount + "/cur/large": large}, files)
	b.awaitReplicated()
	b.stopOSD(b.all[1])
	if n := b.rot("osd.0", [][]byte{[]byte(small[1000:1100]), []byte(large[1000:1100])}); n != 2 {
		t.Fatalf("damaged %d bodies", n)
	}
	b.restart(b.all[1])
	b.healthy(1)
	b.wantRefusal("2 chunks are damaged", "scrub")

	harness.Eventually(t, "the standby is repaired", func() bool { _, err := b.try("scrub", "--conf", b.admin); return err == nil })
	point, _ := b.mount("mx", "key-file="+a.path("keys"))
	a.sameText(point, files)
	b.healthy(1)
}

// TestPrimaryGoesBackUnderReplicator loses a map in which the only OSD is down. A replicator
// that kept that map would never ask the OSD again.
func TestPrimaryGoesBackUnderReplicator(t *testing.T) {
	a, b, mount, _ := sitePair(t)
	files := map[string]string{}
	restartPrimary := func(fn func()) {
		b.awaitReplicated()
		a.stop(mount)
		fn()
		a.awaitUp()
		a.restart(mount)
		awaitMount(mount, a.point)
	}
	a.sameSizes(a.point, "common", files)
	var rollBack func()
	restartPrimary(func() { rollBack = a.snapshot(a.all[1], a.all[0]) })
	for range 10 {
		a.asAdmin("set", "noout")
		a.asAdmin("unset", "noout")
	}
	a.sameSizes(a.point, "lost", files)
	restartPrimary(rollBack)

	b.awaitCode("STANDBY_AHEAD")
	b.asAdmin(a.with("rejoin", "--peer", a.admin)...)
	a.sameSizes(a.point, "new", files)
	b.awaitReplicated()
	b.healthy(1)
	point, _ := b.mount("mx", "key-file="+a.path("keys"))
	a.sameText(point, files)
}
