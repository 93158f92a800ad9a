package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

const uidList = sealedAccount + "/dovecot-uidlist"

// nodeInBucket starts a single-node store with two large messages and a large UID list.
func (r *restoreTest) nodeInBucket(flags ...string) (files map[string]string, d *daemon) {
	r.point, d = r.up("node", slices.Concat([]string{"--durability", "remote"}, r.pool, flags)...)
	files = map[string]string{}
	r.write(r.point, map[string]string{
		sealedAccount + "/1": oldText(1, 100_000), sealedAccount + "/2": oldText(2, 100_000), sealedAccount + "/3": "small", uidList: oldText(3, 100_000),
	}, files)
	return files, d
}

func (r *restoreTest) startCandidate(c *cluster, name string) *daemon {
	return c.start(name, slices.Concat(r.with("ship", "--take-over-after", "30s", "--conf", c.admin, "--data", c.path(name)), r.pool)...)
}

func (r *restoreTest) awaitLogText(d *daemon, text string) {
	harness.Eventually(r.t, text, func() bool { return strings.Contains(d.Log(), text) })
}

// TestTakeOverIntoCluster takes the bucket of a running store, after an attempt that another cluster abandons.
func TestTakeOverIntoCluster(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(bareCluster(t))
	files, node := r.nodeInBucket()
	bodies, restore := r.externalBodies(), r.with("restore", "--force", "--from", r.path("cloud.json"))
	takeOver := slices.Concat(restore, []string{"--take-over"})
	c := smallCluster(t, 1)
	c.wantRefusal("add --take-over", restore...)
	c.wantRefusal("failure domains", slices.Concat(takeOver, []string{"--map-pool", "data=3"})...)
	c.wantRefusal("cannot name pool cloud", slices.Concat(takeOver, []string{"--map-pool", "cloud=1"})...)
	r.write(r.point, map[string]string{sealedAccount + "/4": "refusals fence nothing"}, files)

	r.failTakeOver(smallCluster(t, 1))
	if put(r.point+"/"+sealedAccount+"/5", []byte("lost")) == nil {
		t.Error("the old store has acknowledged mail after the fence")
	}
	harness.Eventually(t, "the old store stops", node.Exited)
	r.refused(7, "restored elsewhere", append([]string{"up", "--data", r.path("node"), "--s3", "off", r.point}, r.pool...)...)

	r.run(slices.Concat(restore, []string{"--data", r.path("second")})...)
	point, second := r.up("second", append([]string{"--durability", "remote"}, r.pool...)...)
	r.write(point, map[string]string{sealedAccount + "/6": "a single node can take the bucket back"}, files)
	r.stop(second)

	r.failTakeOver(c)
	c.wantRefusal("repeat it with that flag", restore...)
	if out := c.asAdmin(append(takeOver, "--format", "json")...); !strings.Contains(out, `"resumed": true`) {
		t.Errorf("the second run has not resumed: %s", out)
	}
	if now := r.externalBodies(); len(now) != 2 || !slices.Equal(now, bodies) {
		t.Errorf("the bucket had %q, and has %q", bodies, now)
	}
	r.must(os.MkdirAll(r.path("unshipped/"+sealedAccount), 0o700))
	r.run(slices.Concat(restore, []string{"--account", sealedAccount, "--to", r.path("unshipped/" + sealedAccount)})...)
	r.sameText(r.path("unshipped"), files)

	shipper := r.startCandidate(c, "copy")
	point, _ = c.mount("mx", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"))
	r.sameText(point, files)
	r.must(os.Truncate(point+"/"+sealedAccount+"/1", 0))
	files[sealedAccount+"/1"] = ""
	harness.Eventually(t, "the new shipper deletes a body of the old store", func() bool { return len(r.externalBodies()) == 1 })
	r.write(point, map[string]string{sealedAccount + "/7": oldText(7, 100_000)}, files)
	c.shippedUntil(c.path("copy"), time.Now())

	r.run(slices.Concat(restore, []string{"--data", r.path("third")})...)
	r.must(put(point+"/"+sealedAccount+"/8", []byte("makes the shipper notice")))
	r.awaitLogText(shipper, "this cluster must not ship there")
	point, _ = r.up("third", r.pool...)
	r.sameText(point, files)
}

// TestTakeOverFencesCluster takes the bucket of a cluster that still runs, or whose shipper starts later.
func TestTakeOverFencesCluster(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("pool", "set", "/", "cloud")
	r.asAdmin("set", "shipped")
	access := []string{"encrypt", "key-file=" + r.path("keys"), "pool=cloud=" + r.path("cloud.json")}
	point, mount := r.mount("mx", access...)
	files, accepted := map[string]string{}, map[string]string{}
	r.write(point, map[string]string{sealedAccount + "/cur/1": oldText(1, 100_000), sealedAccount + "/new/2": "small", sealedAccount + "/tmp/3": ""}, files)
	shipper := r.startCandidate(r.cluster, "copy")
	r.shippedUntil(r.path("copy"), time.Now())
	c := smallCluster(t, 1)
	c.wantRefusal("still running", r.with("restore", "--take-over", "--from", r.path("cloud.json"))...)
	c.asAdmin(r.with("restore", "--take-over", "--force", "--from", r.path("cloud.json"))...)

	attempts := 0
	deliver := func() error {
		attempts++
		name := fmt.Sprint(sealedAccount, "/new/late", attempts)
		err := put(point+"/"+name, []byte(name))
		if err == nil {
			accepted[name] = name
		}
		return err
	}
	wantFence := func() {
		harness.Eventually(t, "the old cluster refuses mail", func() bool { return deliver() != nil })
		r.awaitCode("SITE_SUPERSEDED")
	}
	wantFence()
	r.wantRefusal("would delete its mail", "unset", "shipped")
	r.wantRefusal("stop this cluster's shippers", "promote")
	shipper.Kill()
	if out := r.asAdmin("promote", "--force"); !strings.Contains(out, "may have newer mail") {
		t.Errorf("promote does not mention the restored store: %s", out)
	}
	harness.Eventually(t, "the fence is lifted", func() bool { return deliver() == nil })
	r.restart(shipper)
	wantFence()

	mount.Kill()
	r.stop(r.all[1])
	c.asAdmin(slices.Concat(r.with("rescue"), r.pool, []string{r.path("osd.0")})...)
	point, mount = c.mount("mx", access...)
	r.sameText(point, files)
	r.sameText(point, accepted)

	// The restored cluster has shipped nothing, and is rescued in turn.
	c.stop(mount)
	c.stop(c.all[1])
	third := smallCluster(t, 1)
	third.asAdmin(r.with("restore", "--take-over", "--from", r.path("cloud.json"))...)
	third.asAdmin(slices.Concat(r.with("rescue"), r.pool, []string{c.path("osd.0")})...)
	point, _ = third.mount("mx", access...)
	r.sameText(point, accepted)
}

// TestUpgradeTakeOver restores an earlier state of a store of release 0.4 with two external pools.
func TestUpgradeTakeOver(t *testing.T) {
	r := newRestoreTest(clusterOfRelease(t, fourthRelease))
	second := "offsite=" + r.path("offsite.json")
	files, node := r.nodeInBucket("--retention", "1d")
	r.stop(node)
	_, node = r.up("node", slices.Concat(r.pool, []string{"--durability", "remote", "--pool", second})...) // it becomes the default
	r.write(r.point, map[string]string{sealedAccount + "/4": oldText(4, 100_000)}, files)
	time.Sleep(2 * time.Millisecond) // timestamps are rounded up
	before := time.Now().Format(time.RFC3339Nano)
	r.must(os.Truncate(r.point+"/"+sealedAccount+"/1", 0))
	r.stop(node)

	c := smallCluster(t, 1)
	restore := r.with("restore", "--take-over", "--from", r.path("cloud.json"), "--at", before)
	c.wantRefusal("--pool offsite=", restore...)
	c.asAdmin(append(restore, "--pool", second)...)
	point, _ := c.mount("mx", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"), "pool="+second)
	r.sameText(point, files)
	r.refused(7, "elsewhere", slices.Concat([]string{"up", "--data", r.path("node"), "--s3", "off", "--pool", second, r.point}, r.pool)...)
}

// failTakeOver runs a takeover whose last upload, that of the manifest, is refused.
func (r *restoreTest) failTakeOver(c *cluster) {
	c.wantRefusal("/manifest", r.with("restore", "--take-over", "--force", "--from", r.poolWithoutManifests())...)
}

// poolWithoutManifests returns a pool file for the bucket behind a proxy that refuses to store manifests.
func (r *restoreTest) poolWithoutManifests() string {
	return r.failingPool(http.StatusForbidden, func(req *http.Request) bool {
		return req.Method == http.MethodPut && strings.HasSuffix(req.URL.Path, "/manifest")
	})
}

func (r *restoreTest) failingPool(status int, fails func(*http.Request) bool) string {
	text, err := os.ReadFile(r.path("cloud.json"))
	r.must(err)
	var settings struct{ Endpoint string }
	r.must(json.Unmarshal(text, &settings))
	endpoint, err := url.Parse(settings.Endpoint)
	r.must(err)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if fails(req) {
			w.WriteHeader(status)
			return
		}
		httputil.NewSingleHostReverseProxy(endpoint).ServeHTTP(w, req)
	}))
	r.t.Cleanup(proxy.Close)
	r.must(os.WriteFile(r.path("failing.json"), []byte(strings.Replace(string(text), settings.Endpoint, proxy.URL, 1)), 0o600))
	return r.path("failing.json")
}

// TestShipperFailover loses the active shipper, returns to its stale directory, and then rolls the cluster back.
func TestShipperFailover(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("pool", "set", "/", "cloud")
	r.awaitCode("POOL_NOT_SHIPPED")
	r.asAdmin("set", "shipped")
	rollBack := r.snapshot(r.all[1], r.all[0])
	r.awaitUp()
	point, mount := r.mount("mx", "encrypt", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"))
	files := map[string]string{}
	wantShippedBy := func(name string) {
		r.write(point, map[string]string{fmt.Sprint(sealedAccount, "/", len(files)): oldText(len(files), 100_000)}, files)
		r.shippedUntil(r.path(name), time.Now())
	}
	a := r.startCandidate(r.cluster, "a")
	wantShippedBy("a")
	b := r.startCandidate(r.cluster, "b")
	r.awaitLogText(b, "standing by")
	r.stop(a)
	r.restart(a)
	wantShippedBy("a")

	a.Freeze()
	wantShippedBy("b")
	a.Thaw()
	wantShippedBy("b")
	b.Kill()
	wantShippedBy("a")
	if marks, _ := filepath.Glob(r.bucket + "/cloud/meta/owner-*"); len(marks) != 3 {
		t.Errorf("two takeovers have left the epochs %q", marks)
	}

	a.Kill()
	r.stop(mount)
	rollBack()
	r.awaitUp()
	r.startCandidate(r.cluster, "c")
	r.awaitHealthDetail("the cluster has lost shipped changes")
	r.run(r.with("restore", "--from", r.path("cloud.json"), "--force", "--data", r.path("rebuilt"))...)
	point, _ = r.up("rebuilt", r.pool...)
	r.sameText(point, files)
}

func TestRevokedShipperIsReplacedAtOnce(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("set", "shipped")
	r.asAdmin("pool", "set", "/", "cloud")
	point, _ := r.mount("mx", "encrypt", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"))
	files := map[string]string{}
	for i := range 70 { // enough for a pack
		r.write(point, map[string]string{fmt.Sprint(sealedAccount, "/", i): oldText(i, 3000)}, files)
	}
	start := func(name string, flags ...string) *daemon {
		conf := r.path("client." + name)
		r.run("join", "--conf", conf, r.asAdmin("token", "create", "client", "client."+name))
		return r.start(name, slices.Concat(r.with("ship", "--take-over-after", "1h", "--conf", conf, "--data", r.path(name)), r.pool, flags)...)
	}
	a := start("a")
	r.shippedUntil(r.path("a"), time.Now())
	r.awaitLogText(start("b", "--pack-after", "1s"), "standing by")
	a.Kill()
	r.asAdmin("auth", "revoke", "--force", "client.a")
	r.shippedUntil(r.path("b"), time.Now())
	harness.Eventually(t, "the successor packs small mail", func() bool { return len(r.externalBodies()) > 0 })
	r.sameText(point, files)
}

// TestFirstUploadIsTakenOver loses a shipper before its first manifest.
func TestFirstUploadIsTakenOver(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("set", "shipped")
	point, _ := r.mount("mx")
	files := map[string]string{}
	r.write(point+"/"+plainAccount, map[string]string{"large": oldText(1, 100_000), "small": oldText(2, 3000)}, files)
	first := r.start("a", r.with("ship", "--conf", r.admin, "--data", r.path("a"), "--pool", "cloud="+r.poolWithoutManifests())...)
	r.awaitLogText(first, "/manifest")
	first.Kill()
	r.startCandidate(r.cluster, "b")
	r.shippedUntil(r.path("b"), time.Now())
	r.run(r.with("restore", "--from", r.path("cloud.json"), "--account", plainAccount, "--to", r.path("account"))...)
	r.sameText(r.path("account"), files)
}

func TestEmptiedBucketStopsShipping(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(bareCluster(t))
	files, node := r.nodeInBucket("--durability", "local")
	r.shippedUntil(r.path("node"), time.Now())
	meta := r.bucket + "/cloud/meta"
	r.must(os.Rename(meta, meta+".deleted"))
	wantLoss := func(point string) {
		r.write(point, map[string]string{sealedAccount + "/4": "the upload succeeds"}, files)
		harness.Eventually(t, "health reports the loss", func() bool {
			out, err := r.try("health", "detail", point)
			return strings.Contains(fmt.Sprint(out, err), "nothing can be restored from this pool")
		})
	}
	wantLoss(r.point)
	r.must(exec.CommandContext(t.Context(), "cp", "-rlnT", meta+".deleted", meta).Run())
	r.shippedUntil(r.path("node"), time.Now())
	r.stop(node)
	r.run(r.with("restore", "--from", r.path("cloud.json"), "--data", r.path("restored"))...)
	point, _ := r.up("restored", r.pool...)
	r.sameText(point, files)

	r.must(os.Remove(meta + "/owner-00000001")) // the restored store owns the second epoch
	wantLoss(point)
}

// TestShippingStartsAnewInEmptiedBucket deletes the shipper's directory and meta/, as 'setup --adopt' does.
func TestShippingStartsAnewInEmptiedBucket(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("set", "shipped")
	point, _ := r.mount("mx")
	account, files := point+"/"+plainAccount, map[string]string{}
	r.write(account, map[string]string{"large": oldText(1, 100_000), "small": oldText(2, 3000)}, files)
	shipper := r.startCandidate(r.cluster, "copy")
	r.shippedUntil(r.path("copy"), time.Now())
	r.must(os.Rename(r.bucket+"/cloud", r.bucket+"/deleted"))
	r.write(account, map[string]string{"later": oldText(3, 100_000)}, files)
	r.awaitLogText(shipper, "nothing can be restored from this pool")

	shipper.Kill()
	other := r.startCandidate(r.cluster, "other")
	r.awaitLogText(other, "has lost a part of the shipped log")
	other.Kill()
	r.must(errors.Join(os.RemoveAll(r.path("copy")), os.RemoveAll(r.bucket+"/cloud/meta")))
	r.restart(shipper)
	r.shippedUntil(r.path("copy"), time.Now())
	r.run(r.with("restore", "--from", r.path("cloud.json"), "--account", plainAccount, "--to", r.path("account"))...)
	r.sameText(r.path("account"), files)
}

// TestUIDListLeavesBucket keeps a UID list in the bucket for as long as nothing else ships it.
func TestUIDListLeavesBucket(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	wantInBucket := func(name string, want bool) {
		t.Helper()
		if out := r.run("where", r.point+"/"+name); strings.Contains(out, "cloud") != want {
			t.Errorf("%s in the bucket: want %v, got\n%s", name, want, out)
		}
	}
	files, d := r.nodeInBucket("--ship-bodies", "off")
	wantInBucket(uidList, true)
	r.stop(d)
	r.up("node", append([]string{"--ship-bodies", "on"}, r.pool...)...)
	r.run("pool", "migrate", "--data", r.path("node"), "/", "cloud")
	wantInBucket(uidList, false)
	wantInBucket(sealedAccount+"/1", true)
	r.sameText(r.point, files)
	r.must(os.WriteFile(r.point+"/"+uidList, []byte(oldText(4, 5<<20)), 0o600))
	wantInBucket(uidList, false)

	// A small index that is in a pack with messages gets a pack of its own.
	index, message, old := sealedAccount+"/dovecot.index", sealedAccount+"/old", time.Now().AddDate(-1, 0, 0)
	for _, name := range []string{index + ".log", message + "2", message} {
		r.write(r.point, map[string]string{name: oldText(len(name), 3000)}, files)
		r.must(os.Chtimes(r.point+"/"+name, old, old))
	}
	r.run("tier", "set", "--yes", r.point, "cloud", "90d")
	harness.Eventually(t, "old mail is tiered", func() bool { return strings.Contains(r.run("where", r.point+"/"+message), "cloud") })
	wantInBucket(index+".log", false)
	r.must(os.Rename(r.point+"/"+message+"2", r.point+"/"+index))
	wantInBucket(index, true)
	r.run("pool", "migrate", "--data", r.path("node"), "/", "cloud")
	wantInBucket(index, false)
	wantInBucket(message, true)
	r.sameText(r.point, map[string]string{index: files[message+"2"], message: files[message]})
}
