package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestCatalogFixture restores from two backups of format 2. In the second, "first" is replaced by "second".
func TestCatalogFixture(t *testing.T) {
	r := &restoreTest{cluster: bareCluster(t)}
	harness.Unpack(t, "testdata/backup-2.tar.zst", r.dir)
	r.keys = []string{"--key-file", r.path("keys")}
	between, err := os.ReadFile(r.path("between"))
	r.must(err)
	if out := r.run(r.with("backup", "verify", "--from", r.path("backups"))...); strings.Count(out, ": complete") != 2 {
		t.Errorf("verify: %s", out)
	}
	for word, at := range map[string]string{"first": strings.TrimSpace(string(between)), "second": ""} {
		r.run(r.with("rebuild", "--from", r.path("backups"), "--at", at, "--account", sealedAccount, "--to", r.path(word))...)
		r.sameText(r.path(word), map[string]string{
			"kept": strings.Repeat("kept\n", 1000), "small": strings.Repeat(word+"\n", 1000), "large": strings.Repeat(word+"\n", 20_000),
		})
	}
}

// TestNextBackupRepairs damages an object of an account that does not change.
func TestNextBackupRepairs(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	point, d := r.up("node")
	r.write(point, map[string]string{plainAccount + "/large": oldText(1, 100_000)}, map[string]string{})
	from := []string{"--from", r.path("backups")}
	backup := func(more ...string) {
		time.Sleep(2 * time.Millisecond) // a backup is named after its millisecond
		r.run(append(r.with("backup", "--data", r.path("node"), "--to", r.path("backups")), more...)...)
	}
	verify := append([]string{"backup", "verify"}, from...)
	backup()
	bodies, err := filepath.Glob(r.path("backups/bodies/*/*"))
	r.must(err)
	stored, err := os.ReadFile(bodies[0])
	r.must(err)
	stored[len(stored)-1]++
	r.must(os.WriteFile(bodies[0], stored, 0o600))
	r.refused(9, "run a backup to upload", verify...)
	backup()
	r.run(r.with(verify...)...)

	r.must(os.Remove(bodies[0]))
	r.refused(9, "the newest backup is incomplete", append([]string{"backup", "prune", "--retention", "1d"}, from...)...)
	backup()
	r.run(r.with(verify...)...)

	r.must(os.Remove(bodies[0]))
	backup("--full")
	r.run(r.with(verify...)...)
	r.stop(d)
}
