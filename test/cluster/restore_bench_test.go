//go:build scale

package cluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/test/mailset"
)

// TestBenchRestore times each kind of restore, for a small store and for one five times its size.
func TestBenchRestore(t *testing.T) {
	const perAccount = 500
	r := newRestoreTest(newCluster(t, 3))
	r.healthy(3)
	set, err := mailset.Load()
	r.must(err)
	point, _ := r.mount("mx", "key-file="+r.path("keys"))
	r.run("key", "encrypt", point)
	timed := func(what string, messages int, args ...string) {
		began, cmd := time.Now(), r.command("admin", args...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", what, err, out)
		}
		took := time.Since(began).Seconds()
		t.Logf("%s, %d messages: %.1f s, %.0f per second, %d MiB of memory", what, messages, took, float64(messages)/took, cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss>>10)
	}
	intoCluster := func(what string, messages int, args ...string) {
		t.Run("cluster", func(t *testing.T) {
			c := newCluster(t, 3)
			c.healthy(3)
			timed(what+" into three OSDs", messages, slices.Concat(r.with("rebuild", "--conf", c.admin), args)...)
		})
	}
	accounts := 0
	for _, total := range []int{20, 100} {
		var fill errgroup.Group
		for fill.SetLimit(4); accounts < total; accounts++ {
			dir, first := fmt.Sprint(point, "/example.org/u", accounts, "/cur"), accounts*perAccount
			fill.Go(func() error {
				err := os.MkdirAll(dir, 0o700)
				for i := first; i < first+perAccount && err == nil; i++ {
					err = os.WriteFile(fmt.Sprint(dir, "/", i), set[i%len(set)].Raw, 0o600)
				}
				return errors.Join(err, syncDir(dir))
			})
		}
		r.must(fill.Wait())
		timed("backup", total*perAccount, r.with("backup", "--full", "--conf", r.admin, "--to", r.path("backups"), "--work-dir", r.path("work"))...)
		timed("backup into a single node", total*perAccount, r.with("rebuild", "--from", r.path("backups"), "--data", r.path(fmt.Sprint("node", total)))...)
		intoCluster("backup", total*perAccount, "--from", r.path("backups"))
	}
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("set", "shipped")
	shipper := r.start("ship", slices.Concat(r.with("ship", "--data", r.path("copy"), "--conf", r.admin), r.pool)...)
	r.shippedUntil(r.path("copy"), time.Now())
	r.must(put(point+"/example.org/u1/cur/last", set[0].Raw))
	written := time.Now()
	r.shippedUntil(r.path("copy"), written)
	t.Logf("one more message was shipped after %v", time.Since(written))
	r.stop(shipper)
	intoCluster("shipped data", accounts*perAccount, "--from", r.path("cloud.json"), "--map-pool", "cloud=3")
	timed("one account from a backup", perAccount, r.with("rebuild", "--from", r.path("backups"), "--account", "example.org/u0", "--to", r.path("account"))...)
	r.must(os.RemoveAll(point + "/example.org/u0/cur"))
	timed("trash", perAccount, "trash", "restore", point+"/example.org/u0")
}
