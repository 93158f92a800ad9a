package cluster

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"pillarbox/test/harness"
)

// backupOf returns a command that backs the cluster up with a client's credentials.
func (c *cluster) backupOf(client string) []string {
	c.t.Helper()
	if err := os.MkdirAll(c.path("backups"), 0o700); err != nil {
		c.t.Fatal(err)
	}
	return []string{"backup", "--conf", c.path(client), "--work-dir", c.path("work"), "--key-file", c.path("keys"), "--to", c.path("backups")}
}

// Backups end and can be restored while mail arrives, accounts come and go, groups split and an OSD fails.
func TestBackupConverges(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	c.run("key", "create", "--key-file", c.path("keys"))
	mount, _ := c.mount("mx1")
	m := c.load(mount, 3, 1)
	m.goesOn(c, "before the backup")
	var accounts sync.WaitGroup
	stop := make(chan struct{})
	accounts.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			dir := filepath.Join(mount, "example.org", fmt.Sprint("new", i))
			err := os.Mkdir(dir, 0o700)
			if err == nil && i%2 == 0 {
				err = os.Remove(dir)
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	end := sync.OnceFunc(func() { close(stop); accounts.Wait(); m.end() })
	defer end()
	backup := c.backupOf("client.mx1")
	c.run(backup...)
	c.beginSplit(72)
	c.run(backup...)
	c.all[2].Kill()
	m.mu.Lock()
	acknowledged := maps.Clone(m.files)
	m.mu.Unlock()
	c.run(backup...)
	end()

	c.run("rebuild", "--from", c.path("backups"), "--key-file", c.path("keys"), "--data", c.path("data"))
	c.run("fsck", "--data", c.path("data"))
	point := c.path("restored")
	if err := os.Mkdir(point, 0o755); err != nil {
		t.Fatal(err)
	}
	up := c.start("up", "up", "--data", c.path("data"), "--s3", "off", point)
	awaitMount(up, point)
	for path, want := range acknowledged {
		if b, err := os.ReadFile(filepath.Join(point, path)); err != nil || sha256.Sum256(b) != want {
			t.Errorf("%s was not restored: %d bytes, %v", path, len(b), err)
		}
	}
	c.stop(up)
}

// A backup names the credentials as the cause, also if they are revoked while it waits for the OSDs.
func TestBackupRefused(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	c.run("key", "create", "--key-file", c.path("keys"))
	mount, d := c.mount("mx1")
	if err := os.Mkdir(filepath.Join(mount, "example.org"), 0o755); err != nil {
		t.Fatal(err)
	}
	c.stop(d)
	c.run("join", "--conf", c.path("client.one"), c.run("token", "create", "client", "client.one", "--dir", "/example.org", "--conf", c.admin))
	if _, err := c.try(c.backupOf("client.one")...); err == nil || !strings.Contains(err.Error(), "not restricted to a directory") {
		t.Errorf("restricted credentials: %v", err)
	}

	if err := os.RemoveAll(c.path("work")); err != nil {
		t.Fatal(err)
	}
	for _, osd := range c.all[1:4] {
		osd.Kill()
	}
	backup, result := c.backupOf("client.mx1"), make(chan error, 1)
	go func() { _, err := c.try(backup...); result <- err }()
	harness.Eventually(t, "the backup has connected", func() bool { _, err := os.Stat(c.path("work")); return err == nil })
	c.run("auth", "revoke", "client.mx1", "--conf", c.admin)
	if err := <-result; err == nil || !strings.Contains(err.Error(), "were revoked") {
		t.Errorf("revoked credentials: %v", err)
	}
}
