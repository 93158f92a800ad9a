package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/test/harness"
)

// smallCluster has few metadata groups.
func smallCluster(t *testing.T, osds int) *cluster {
	c := bareCluster(t)
	c.firstMetaGroups = 4
	c.found(osds)
	return c
}

// richStore returns a cluster with mail in replicated, erasure-coded and external pools, and
// with trash, a quota, a tier rule, an S3 user and an access token.
func richStore(t *testing.T) *restoreTest {
	r := newRestoreTest(smallCluster(t, 3))
	r.healthy(3)
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("pool", "create", "cold", "--type", "erasure", "--k", "2", "--m", "1", "--pgs", "16")
	r.asAdmin("s3", "user", "create", "archiver")
	r.asAdmin("access", "create", "--role", "helpdesk", "anna")
	r.point, _ = r.mount("mx", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"))
	r.fill()
	r.asAdmin("pool", "set", r.point+"/secret.org", "cloud")
	r.run("quota", "set", r.point+"/"+plainAccount, "1GiB")
	old := time.Now().AddDate(-1, 0, 0)
	for _, account := range []string{sealedAccount, plainAccount} {
		dir := filepath.Join(r.point, account)
		r.write(dir, map[string]string{"cur/large": oldText(7, 200_000), "cur/deleted": oldText(8, 90_000)}, map[string]string{})
		r.must(errors.Join(os.Remove(dir+"/cur/deleted"), os.Chtimes(dir+"/cur/3", old, old), os.Chtimes(dir+"/cur/4", old, old), syncDir(dir)))
	}
	r.asAdmin("tier", "set", r.point, "cold", "90d", "--yes")
	harness.Eventually(t, "old mail is tiered", func() bool { return strings.Contains(r.run("where", r.point+"/"+plainAccount+"/cur/3"), "cold") })
	return r
}

// asAdmin runs a command as the cluster's admin.
func (c *cluster) asAdmin(args ...string) string {
	c.t.Helper()
	return c.run(append(args, "--conf", c.admin)...)
}

func (c *cluster) wantRefusal(text string, args ...string) {
	c.t.Helper()
	c.wantFailure(text, append(args, "--conf", c.admin)...)
}

func (c *cluster) fullStatus() (st monapi.Status) {
	out, _ := c.try("status", "--format", "json", "--conf", c.admin)
	_ = json.Unmarshal([]byte(out), &st) // the caller polls
	return st
}

// awaitReplicated waits until a standby has everything that is committed now.
func (c *cluster) awaitReplicated() {
	c.t.Helper()
	now := time.Now()
	harness.Eventually(c.t, "the standby to catch up", func() bool { s := c.fullStatus().Site; return s != nil && s.AsOf.After(now) })
}

func (c *cluster) awaitCode(code string) {
	c.t.Helper()
	harness.Eventually(c.t, code, func() bool {
		return slices.ContainsFunc(c.fullStatus().Checks, func(h monapi.HealthCheck) bool { return h.Code == code })
	})
}

// wantRichSettings checks what richStore has set besides the files.
func (c *cluster) wantRichSettings(point string) {
	c.t.Helper()
	for want, out := range map[string]string{
		"archiver": c.asAdmin("s3", "user", "ls"), "anna": c.asAdmin("access", "ls"), "cold": c.asAdmin("tier", "ls", point),
		"deleted": c.run("trash", "ls", point+"/"+sealedAccount), "1.0 GiB": c.run("quota", "get", point+"/"+plainAccount),
	} {
		if !strings.Contains(out, want) {
			c.t.Errorf("%q is missing in:\n%s", want, out)
		}
	}
}

func (r *restoreTest) objectsBelow(prefix string) (n int) {
	r.must(filepath.WalkDir(filepath.Join(r.bucket, prefix), func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			n++
		}
		return nil
	}))
	return n
}

// TestStandby replicates to one machine, switches over, and takes the mail back after a forced promotion.
func TestStandby(t *testing.T) {
	a, b := richStore(t), smallCluster(t, 1)
	pools := []string{"--peer-pool", "cloud=" + a.path("cloud.json"), "--pool", "cloud=" + a.path("offsite.json")}
	a.wantRefusal("holds mail", "replicate", "--peer", b.admin)
	a.wantRefusal("the same cluster", "replicate", "--peer", a.admin)
	b.wantRefusal("not paired", "promote")
	b.wantRefusal("--peer-pool cloud=FILE", "replicate", "--peer", a.admin)
	b.wantRefusal("belongs to another store", "replicate", "--peer", a.admin, "--pool", "cloud="+a.path("cloud.json"))
	_, early := b.mount("early")
	b.wantRefusal("uses the cluster", append([]string{"replicate", "--peer", a.admin}, pools...)...)
	b.stop(early)
	metrics := harness.FreePort(t)
	replicator := b.start("replicate", append([]string{"replicate", "--conf", b.admin, "--peer", a.admin, "--metrics", metrics}, pools...)...)
	b.awaitReplicated()
	b.healthy(1)
	standby, _ := b.mount("mx", "key-file="+a.path("keys"), "pool=cloud="+a.path("offsite.json"))
	a.wantTree(standby, a.tree(a.point))
	b.wantRichSettings(standby)
	b.awaitText(b.scraped(metrics), `pillarbox_replicated_bytes_total [1-9]`)
	b.awaitText(b.scraped(b.metrics), `pillarbox_site_primary 0`)
	a.awaitText(a.scraped(a.metrics), `pillarbox_standby_lag_seconds \d`)
	if out := b.asAdmin("status"); !regexp.MustCompile(`site +standby, lag \d`).MatchString(out) {
		t.Errorf("status printed: %s", out)
	}
	if err := put(standby+"/"+plainAccount+"/refused", nil); !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("a delivery on the standby: %v, want EAGAIN", err)
	}
	b.wantRefusal("back up the primary", a.with("backup", "--to", b.path("backups"), "--work-dir", b.path("work"))...)

	// The standby's mount has cached everything. The split forces a comparison, whose result needs staging.
	replicator.Kill()
	a.asAdmin("pool", "set", "meta", "pgs", "8")
	bulk := map[string]string{"cur/2": "overwritten"}
	for i := range 120 {
		bulk[fmt.Sprint("cur/bulk", i)] = oldText(i, 60_000)
	}
	a.write(a.point+"/"+plainAccount, bulk, map[string]string{})
	objects := a.objectsBelow("offsite")
	a.must(errors.Join(os.Truncate(a.point+"/"+sealedAccount+"/cur/large", 0), os.Rename(a.point+"/"+sealedAccount+"/cur/3", a.point+"/"+sealedAccount+"/cur/3:2,S")))
	a.run("trash", "purge", "--yes", a.point+"/"+sealedAccount+"/cur/large") // the trash has the truncated text
	a.asAdmin("s3", "user", "rm", "archiver")
	b.restart(replicator)
	b.awaitReplicated()
	a.wantTree(standby, a.tree(a.point))
	if users, now := b.asAdmin("s3", "user", "ls"), a.objectsBelow("offsite"); strings.Contains(users, "archiver") || now != objects-1 {
		t.Errorf("the standby has %d of %d external objects, and the users %s", now, objects, users)
	}

	a.must(os.Rename(a.point+"/"+plainAccount+"/cur/bulk1", a.point+"/"+plainAccount+"/cur/unsynced"))
	want := a.tree(a.point)
	a.asAdmin("demote")
	a.wantRefusal("at the other site", "promote")
	if out := b.asAdmin("promote"); !strings.Contains(out, "No change was lost") {
		t.Errorf("promote printed: %s", out)
	}
	a.wantTree(standby, want)
	b.awaitWritable(standby)
	a.write(standby, map[string]string{sealedAccount + "/cur/at-b": oldText(9, 100_000), plainAccount + "/cur/expunged": "x", "secret.org/leaver/cur/early": "x"}, map[string]string{})
	a.awaitReplicated()
	a.wantTree(a.point, a.tree(standby))

	// Both sites accept mail while the replicator is down.
	replicator.Kill()
	a.must(os.Mkdir(standby+"/late.org", 0o755))
	b.run("key", "encrypt", "--skip-client", "client.early", standby+"/late.org") // that mount is gone, and had no key file
	stranded := map[string]string{"late.org/user/cur/first": "secret", sealedAccount + "/cur/stranded": oldText(10, 100_000), plainAccount + "/cur/stranded": oldText(11, 900), "secret.org/new-user/cur/first": "first"}
	a.write(standby, stranded, map[string]string{})
	a.write(standby, map[string]string{plainAccount + "/filter.sieve": "keep;", plainAccount + "/cur/twin": "at b", plainAccount + "/cur/spam": "spam", "secret.org/leaver/cur/late": "late"}, map[string]string{})
	if out := a.asAdmin("promote", "--force"); !strings.Contains(out, "all changes up to") {
		t.Errorf("promote printed: %s", out)
	}
	a.awaitWritable(a.point)
	a.write(a.point, map[string]string{plainAccount + "/cur/rival": oldText(12, 900), plainAccount + "/cur/twin": "at a", "secret.org/other-user/cur/first": "other"}, stranded)
	a.must(errors.Join(os.Remove(a.point+"/"+plainAccount+"/cur/expunged"), os.RemoveAll(a.point+"/secret.org/leaver"), put(a.point+"/"+plainAccount+"/rescued-2", nil)))
	b.restart(replicator)
	b.awaitCode("SITE_SUPERSEDED")
	a.wantRefusal("not current", "demote")
	a.wantRefusal("must name the former primary", "rejoin", "--peer", b.admin)
	rejoin := slices.Concat([]string{"rejoin", "--peer", a.admin}, pools)
	b.wantRefusal("give --key-file", rejoin...)
	b.wantRefusal("keeps its mail", a.with(rejoin...)...) // a file is in the way
	a.must(errors.Join(os.Remove(a.point+"/"+plainAccount+"/rescued-2"), os.Remove(a.point+"/"+plainAccount+"/cur/spam")))
	b.asAdmin(a.with(rejoin...)...)
	stranded[plainAccount+"/rescued-2/filter.sieve"] = "keep;"
	stranded[plainAccount+"/rescued-2/cur/twin"] = "at b"
	stranded["secret.org/leaver.rescued-2/cur/late"] = "late"
	a.sameText(a.point, stranded)
	for _, name := range []string{plainAccount + "/cur/expunged", plainAccount + "/cur/spam", "secret.org/leaver"} {
		if _, err := os.Stat(filepath.Join(a.point, name)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s, which was deleted at the new primary: %v", name, err)
		}
	}
	b.awaitReplicated()
	a.wantTree(standby, a.tree(a.point))
	b.healthy(1)
	b.asAdmin("scrub")

	a.asAdmin("detach", "--yes")
	if err := replicator.Wait(); err == nil || a.fullStatus().Site != nil {
		t.Errorf("after detach, the replicator ended with %v", err)
	}
}

// A body that the primary has lost delays no other mail, is reported, and is copied after its repair.
func TestStandbyOfDamagedPrimary(t *testing.T) {
	harness.Long(t)
	a, b := richStore(t), smallCluster(t, 1)
	var objects []string
	a.must(filepath.WalkDir(a.bucket+"/cloud", func(path string, e fs.DirEntry, _ error) error {
		info, err := e.Info()
		if err == nil && !e.IsDir() && info.Size() > 200 {
			objects = append(objects, path)
		}
		return err
	}))
	a.must(os.Rename(objects[0], a.bucket+"/hidden"))
	replicator := b.start("replicate", "replicate", "--conf", b.admin, "--peer", a.admin, "--peer-pool", "cloud="+a.path("cloud.json"))
	b.awaitReplicated()
	a.awaitCode("STANDBY_INCOMPLETE")

	b.wantRefusal("still responds", "promote")
	replicator.Kill()
	b.wantRefusal("is not running", "promote")

	// A replicator that starts without the primary waits for it, and remembers the body.
	monitor := a.all[0]
	a.stop(monitor)
	b.restart(replicator)
	b.awaitCode("STANDBY_BEHIND")
	a.restart(monitor)
	b.awaitReplicated()
	b.awaitCode("STANDBY_INCOMPLETE")

	a.must(os.Rename(a.bucket+"/hidden", objects[0]))
	b.healthy(1)
	standby, _ := b.mount("mx", "key-file="+a.path("keys"))
	a.run("trash", "restore", a.point)
	b.awaitReplicated()
	a.wantTree(standby, a.tree(a.point))
}

// awaitWritable waits until a mount has the map of a promotion.
func (c *cluster) awaitWritable(point string) {
	c.t.Helper()
	harness.Eventually(c.t, "the mount to accept changes", func() bool { return os.Chmod(point, 0o755) == nil })
}
