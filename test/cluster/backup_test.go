package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

// The accounts of the restore tests. Only the first is encrypted.
const (
	sealedAccount = "secret.org/alice"
	plainAccount  = "example.org/bob"
)

// restoreTest is a store that ships to one prefix of a bucket, and can be backed up to another.
type restoreTest struct {
	*cluster
	point  string
	bucket string
	keys   []string // the arguments for the key file
	pool   []string // and for the external pool
}

func newRestoreTest(c *cluster) *restoreTest {
	settings, bucket := provider.Pillarbox(c.t)
	r := &restoreTest{cluster: c, bucket: bucket, keys: []string{"--key-file", c.path("keys")}, pool: []string{"--pool", "cloud=" + c.path("cloud.json")}}
	for _, prefix := range []string{"cloud", "offsite"} {
		settings["type"], settings["prefix"] = "s3", prefix
		b, err := json.Marshal(settings)
		r.must(errors.Join(err, os.WriteFile(c.path(prefix+".json"), b, 0o600)))
	}
	c.run("key", "create", "--key-file", c.path("keys"))
	r.must(os.Mkdir(c.path("backups"), 0o700))
	return r
}

func (r *restoreTest) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// with appends the key file to a command.
func (r *restoreTest) with(args ...string) []string { return slices.Concat(args, r.keys) }

func (r *restoreTest) up(name string, args ...string) (string, *daemon) {
	point := r.path(name + ".mnt")
	if err := os.Mkdir(point, 0o755); !os.IsExist(err) { // MkdirAll would fail on a dead mount
		r.must(err)
	}
	_, absent := os.Stat(r.path(name))
	d := r.start(name, slices.Concat(r.with("up", "--data", r.path(name), "--s3", "off", point), args)...)
	if awaitMount(d, point); absent != nil {
		r.setUpKeyCopy(point)
	}
	return point, d
}

func (r *restoreTest) refused(code int, text string, args ...string) {
	r.t.Helper()
	_, err := r.try(r.with(args...)...)
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != code || !strings.Contains(err.Error(), text) {
		r.t.Errorf("want exit code %d and %q, got %v", code, text, err)
	}
}

// fill writes mail of every extent kind into both accounts.
func (r *restoreTest) fill() {
	r.must(errors.Join(os.Mkdir(r.point+"/secret.org", 0o755), os.Mkdir(r.point+"/example.org", 0o755)))
	r.run("key", "encrypt", r.point+"/secret.org")
	r.run("key", "encrypt", "--off", r.point+"/example.org")
	for _, account := range []string{sealedAccount, plainAccount} {
		dir, files := filepath.Join(r.point, account), map[string]string{}
		for i, size := range []int{0, 100, 5000, 64 << 10, 70_000, 300_000, 5 << 20} {
			files[fmt.Sprint("cur/", i)] = oldText(i, size)
		}
		r.write(dir, files, map[string]string{})
		r.must(errors.Join(
			os.Link(dir+"/cur/5", dir+"/linked"), os.Symlink("cur/1", dir+"/symlink"), os.Truncate(dir+"/cur/6", 4<<20+100),
			os.Chown(dir+"/cur/2", 1234, 56), os.Chmod(dir+"/cur/2", 0o640), unix.Setxattr(dir+"/cur/2", "user.tag", []byte("kept"), 0), syncDir(dir),
		))
	}
}

// ransom overwrites, truncates and deletes mail in both accounts, and adds a note.
func (r *restoreTest) ransom() {
	for _, account := range []string{sealedAccount, plainAccount} {
		dir := filepath.Join(r.point, account)
		for _, name := range []string{"1", "2", "5"} {
			r.must(os.WriteFile(dir+"/cur/"+name, []byte(oldText(99, 200_000)), 0o600))
		}
		r.must(errors.Join(os.Truncate(dir+"/cur/6", 0), os.Remove(dir+"/cur/4"), put(dir+"/PAY", []byte("pay")), syncDir(dir)))
	}
	r.must(errors.Join(os.RemoveAll(filepath.Join(r.point, sealedAccount)), syncDir(r.point)))
}

// tree returns the attributes and every byte of the files below a directory.
func (r *restoreTest) tree(dir string) map[string]string {
	r.t.Helper()
	all := map[string]string{}
	r.must(filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		var st syscall.Stat_t
		err = syscall.Lstat(path, &st)
		text := fmt.Sprintln(st.Mode, st.Uid, st.Gid, st.Mtim)
		if err == nil && !e.IsDir() {
			var b []byte
			tag := make([]byte, 4)
			_, _ = unix.Lgetxattr(path, "user.tag", tag) // most files have none
			b, err = os.ReadFile(path)
			text += fmt.Sprintf("%d %q\n%s", st.Nlink, tag, b)
		}
		all[strings.TrimPrefix(path, dir)] = text
		return err
	}))
	return all
}

func (r *restoreTest) wantTree(dir string, want map[string]string) {
	r.t.Helper()
	got := r.tree(dir)
	for name := range want {
		if got[name] != want[name] {
			r.t.Errorf("%s%s: got %.70q, want %.70q", dir, name, got[name], want[name])
		}
	}
	if len(got) != len(want) {
		r.t.Errorf("%s holds %q", dir, slices.Sorted(maps.Keys(got)))
	}
}

// survive lets ransomware attack, and restores the earlier state from backups
// and from shipped history. shipped returns when everything is in the pool.
func (r *restoreTest) survive(store []string, location string, shipped func(), shipper *daemon) {
	backup := func() (added int64) {
		var report struct {
			Added int64 `json:"added_bytes"`
		}
		r.must(json.Unmarshal([]byte(r.run(r.with(append([]string{"backup", "--to", location, "--retention", "1d", "--format", "json"}, store...)...)...)), &report))
		return report.Added
	}
	r.fill()
	accounts := map[string]map[string]string{}
	for _, name := range []string{sealedAccount, plainAccount} {
		accounts[name] = r.tree(filepath.Join(r.point, name))
	}
	if first, second := backup(), backup(); second >= first {
		r.t.Errorf("the first backup added %d bytes, the second %d", first, second)
	}
	shipped()
	time.Sleep(2 * time.Millisecond) // timestamps are rounded up
	before := time.Now().Format(time.RFC3339Nano)
	r.ransom()
	attacked := r.tree(r.point)
	backup()
	shipped()
	if out := r.run(r.with("backup", "verify", "--from", location)...); strings.Count(out, ": complete") != 3 {
		r.t.Errorf("verify: %s", out)
	}

	cloud := r.path("cloud.json")
	r.refused(1, "the earliest time available is", "rebuild", "--from", cloud, "--at", "1d", "--data", r.path("never"))
	r.refused(1, "the earliest time available is", "rebuild", "--from", location, "--at", "1d", "--data", r.path("never"))
	r.refused(1, "did not exist at that time", "rebuild", "--from", location, "--account", sealedAccount, "--to", r.path("never"))
	r.refused(1, "belongs to another store", append([]string{"backup", "--to", cloud}, store...)...)
	for i, c := range [][2]string{{location, sealedAccount}, {location, plainAccount}, {cloud, sealedAccount}, {cloud, plainAccount}} {
		to := r.path(fmt.Sprint("account", i))
		r.run(r.with("rebuild", "--from", c[0], "--at", before, "--account", c[1], "--to", to)...)
		r.wantTree(to, accounts[c[1]])
	}

	r.run(r.with("rebuild", "--from", location, "--at", before, "--data", r.path("restored"))...)
	point, d := r.up("restored")
	for name, want := range accounts {
		r.wantTree(filepath.Join(point, name), want)
	}
	r.must(os.RemoveAll(filepath.Join(point, sealedAccount))) // must not reach the original's pool
	r.stop(d)
	r.run("fsck", "--data", r.path("restored"))

	r.wantTree(r.point, attacked)
	r.must(put(filepath.Join(r.point, plainAccount, "later"), []byte("the live store is not fenced")))
	shipped()
	r.stop(shipper)
	r.run(r.with("rebuild", "--from", cloud, "--at", before, "--data", r.path("rebuilt"), "--yes")...)
	point, d = r.up("rebuilt", r.pool...)
	for name, want := range accounts {
		r.wantTree(filepath.Join(point, name), want)
	}
	r.stop(d)
	r.wantFormat("rebuilt/ship.json", 3)
}

func TestRansomwareOnNode(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	point, d := r.up("node", append([]string{"--retention", "1d", "--durability", "remote"}, r.pool...)...)
	r.point = point
	store := []string{"--data", r.path("node")}
	r.refused(2, "inside the store", append([]string{"backup", "--to", point}, store...)...)
	r.refused(2, "neither empty nor", append([]string{"backup", "--to", r.dir}, store...)...)
	r.survive(store, r.path("backups"), func() { r.must(syncDir(point)) }, d)

	r.must(filepath.WalkDir(r.path("backups"), func(path string, e fs.DirEntry, err error) error {
		b, _ := os.ReadFile(path)
		if text := string(harness.Searchable(t, b)); strings.Contains(text, "message ") || strings.Contains(text, "example.org") {
			t.Errorf("%s is not encrypted", path)
		}
		return err
	}))
	bodies, err := filepath.Glob(r.path("backups/bodies/*/*"))
	r.must(errors.Join(err, os.Truncate(bodies[0], 50)))
	r.refused(9, " incomplete", "backup", "verify", "--from", r.path("backups"))
}

func TestRansomwareOnCluster(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(newCluster(t, 3))
	r.healthy(3)
	r.run("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"), "--conf", r.admin)
	r.run("pool", "set", "/", "cloud", "--conf", r.admin)
	r.run("set", "shipped", "--conf", r.admin)
	r.point, _ = r.mount("mx", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"))
	access := append([]string{"--conf", r.path("client.mx")}, r.pool...)
	d := r.start("ship", slices.Concat(r.with("ship", "--data", r.path("copy"), "--retention", "1d"), access)...)
	r.survive(append(access, "--work-dir", r.path("work")), r.path("offsite.json"), func() { r.shippedUntil(r.path("copy"), time.Now()) }, d)
}

// TestBackupUnderLoad backs up local, packed and erasure-coded bodies while mail
// arrives, and fills the destination's disk.
func TestBackupUnderLoad(t *testing.T) {
	harness.Long(t)
	for _, mode := range []string{"node", "packed", "cluster"} {
		t.Run(mode, func(t *testing.T) {
			r := newRestoreTest(bareCluster(t))
			store := []string{"--data", r.path("node")}
			switch mode {
			case "node":
				r.point, _ = r.up("node")
			case "packed":
				r.point, _ = r.up("node", append([]string{"--pack-after", "1s"}, r.pool...)...)
			default:
				r.found(3)
				r.healthy(3)
				r.run("pool", "create", "wide", "--type", "erasure", "--k", "2", "--m", "1", "--pgs", "16", "--conf", r.admin)
				r.run("pool", "set", "/", "wide", "--conf", r.admin)
				r.point, _ = r.mount("mx")
				store = []string{"--conf", r.path("client.mx"), "--work-dir", r.path("work")}
			}
			backup := append([]string{"backup", "--to", r.path("backups")}, store...)
			m := r.load(r.point, 3, 1)
			r.must(unix.Mount("tmpfs", r.path("backups"), "tmpfs", 0, "size=16k"))
			t.Cleanup(func() { _ = unix.Unmount(r.path("backups"), unix.MNT_DETACH) })
			m.goesOn(r.cluster, "before the backup")
			r.refused(1, "free some space", backup...)
			r.run(r.with("backup", "prune", "--from", r.path("backups"), "--retention", "1d")...)
			r.must(unix.Mount("", r.path("backups"), "", unix.MS_REMOUNT, "size=1g"))
			r.run(r.with(backup...)...)
			harness.Eventually(t, "mail is packed", func() bool {
				var st struct{ Packed struct{ Files int } }
				return mode != "packed" || json.Unmarshal([]byte(r.run("status", "--data", r.path("node"), "--format", "json")), &st) == nil && st.Packed.Files > 0
			})
			m.end()
			later := r.load(r.point, 3, 2)
			later.goesOn(r.cluster, "during the backup")
			r.run(r.with(backup...)...)
			later.end()

			r.run(r.with("rebuild", "--from", r.path("backups"), "--data", r.path("restored"))...)
			point, d := r.up("restored")
			for name, sum := range later.files { // each is complete or absent
				if _, err := os.Stat(filepath.Join(point, name)); err == nil {
					m.files[name] = sum
				}
			}
			unfinished, err := filepath.Glob(point + "/example.org/*/Maildir/tmp/*")
			for _, path := range unfinished {
				_, readErr := os.ReadFile(path)
				err = errors.Join(err, readErr, os.Remove(path))
			}
			r.must(err)
			m.verify(point)
			r.stop(d)
			r.run("fsck", "--data", r.path("restored"))
		})
	}
}

// TestRetainedBodiesExpire checks that a deleted body stays in the pool, also
// through commands that open the stopped store, until the retention has passed.
func TestRetainedBodiesExpire(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(bareCluster(t))
	args := append([]string{"--encrypt", "--durability", "remote"}, r.pool...)
	point, d := r.up("node", append(args, "--retention", "1d")...)
	path := sealedAccount + "/cur/1"
	r.write(point, map[string]string{path: oldText(1, 200_000)}, map[string]string{})
	r.must(os.Truncate(filepath.Join(point, path), 0))
	r.stop(d)
	old := time.Now().Add(-30 * 24 * time.Hour)
	bodies := func() []string {
		names, err := filepath.Glob(r.bucket + "/cloud/??/*-*")
		r.must(err)
		return names
	}
	r.must(os.Chtimes(bodies()[0], old, old))
	out := r.run(slices.Concat(r.with("verify", "cloud", "--remove", "--data", r.path("node")), r.pool)...)
	if len(bodies()) != 1 || !strings.Contains(out, " 0 orphaned") {
		t.Fatalf("bodies %q after verify: %s", bodies(), out)
	}
	_, d = r.up("node", append(args, "--retention", "1s", "--yes")...)
	harness.Eventually(t, "the body expires", func() bool { return len(bodies()) == 0 })
	r.stop(d)
}

// TestHistoryFixture restores from a backup of format 1, and from a pool with
// manifest format 3. In both, "first" was replaced by "second" at a known time.
func TestHistoryFixture(t *testing.T) {
	c := bareCluster(t)
	harness.Unpack(t, "testdata/history-3.tar.zst", c.dir)
	c.wantFormat("ship.json", 2)
	between, err := os.ReadFile(c.path("between"))
	if err != nil {
		t.Fatal(err)
	}
	for _, from := range []string{"backups", "bucket"} {
		for word, at := range map[string]string{"first": strings.TrimSpace(string(between)), "second": ""} {
			to := c.path(from + "." + word)
			c.run("rebuild", "--from", c.path(from), "--key-file", c.path("keys"), "--at", at, "--account", sealedAccount, "--to", to)
			c.sameText(to, map[string]string{"small": word + "\n", "large": strings.Repeat(word+"\n", 20_000)})
		}
	}
}
