package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// deliverByRename delivers as Dovecot does.
func deliverByRename(home, name string) error {
	tmp := filepath.Join(home, "tmp", name)
	if err := writeSynced(tmp, name); err != nil {
		return err
	}
	return errors.Join(os.Rename(tmp, filepath.Join(home, "new", name)), syncDir(filepath.Join(home, "new")))
}

// TestHungHostStallsOnlyItsAccounts makes changes that wait for a frozen host's lease. The other
// accounts must receive mail before any of those changes has returned.
func TestHungHostStallsOnlyItsAccounts(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	a, _ := c.mount("a")
	b, hostB := c.mount("b")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, home := range []string{"example.org/shared", "example.org/moved", "example.org/alice", "example.net/bob"} {
		for _, dir := range []string{"tmp", "new", "cur"} {
			check(os.MkdirAll(filepath.Join(a, home, dir), 0o755))
		}
		check(deliverByRename(filepath.Join(a, home), "first"))
	}
	for _, point := range []string{a, b, a, b} { // both hosts cache the account
		_, err := os.Stat(point + "/example.org/shared/new/first")
		check(err)
	}
	hostB.Freeze()
	defer hostB.Thaw()

	stalled := []func() error{
		func() error {
			return os.Rename(a+"/example.org/shared/new/first", a+"/example.org/shared/cur/first:2,")
		},
		func() error { return os.Mkdir(a+"/example.org/newcomer", 0o755) },
		func() error { return os.Rename(a+"/example.org/moved", a+"/example.net/moved") },
	}
	results := make(chan error, len(stalled))
	var running sync.WaitGroup
	defer running.Wait()
	for _, change := range stalled {
		running.Go(func() { results <- change() })
	}
	<-harness.After(500 * time.Millisecond)
	for _, home := range []string{"example.org/alice", "example.net/bob"} {
		check(deliverByRename(filepath.Join(a, home), "second"))
		if _, err := os.Stat(fmt.Sprint(a, "/", home, "-absent")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("an absent account: %v", err)
		}
	}
	if n := len(results); n > 0 {
		t.Errorf("the deliveries ended only after %d of the stalled changes", n)
	}

	for range stalled {
		check(<-results)
	}
	for _, path := range []string{"example.org/shared/cur/first:2,", "example.org/newcomer", "example.net/moved/new/first"} {
		_, err := os.Stat(filepath.Join(a, path))
		check(err)
	}
}
