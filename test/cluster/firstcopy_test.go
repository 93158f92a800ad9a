package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// After SIGKILL during the first copy of a cluster, backup and ship read only the rest.
func TestFirstCopySurvivesKill(t *testing.T) {
	harness.Long(t)
	const accounts, messages, messageSize = 100, 8, 60_000
	const total, percent = accounts * messages * messageSize, 130
	c := newCluster(t, 3)
	c.healthy(3)
	osds := c.all[1:4]
	_, with, ship := c.outside()
	c.asAdmin("pool", "set", "/", "data") // or health would warn until the shipper runs
	point, mount := c.mount("mx")
	mail, random := coldMail{}, rand.NewChaCha8([32]byte{})
	for i := range accounts * messages {
		name, body := fmt.Sprintf("example.org/user%d/%d", i/messages, i), make([]byte, messageSize)
		_, _ = random.Read(body) // never fails
		mail[name] = body
		succeeds(t, os.MkdirAll(filepath.Dir(filepath.Join(point, name)), 0o700))
		succeeds(t, os.WriteFile(filepath.Join(point, name), body, 0o600))
	}
	c.stop(mount)
	for _, osd := range osds { // after a restart, an OSD writes little but its responses
		c.stop(osd)
	}
	for _, osd := range osds {
		c.restart(osd)
	}
	c.healthy(3)
	sent := func() (n int64) {
		for _, osd := range osds {
			n += osd.IO().Written
		}
		return n
	}
	copyWithKill := func(name string, args []string, finish func(*daemon)) {
		before, d := sent(), c.start(name, args...)
		d.FreezeWhen("most of the cluster is copied", func() bool { return sent()-before > total*6/10 })
		d.Kill()
		first := sent() - before
		c.restart(d)
		finish(d)
		both := sent() - before
		t.Logf("%s: the OSDs sent %d%% of the mail before the kill, and %d%% in all", name, 100*first/total, 100*both/total)
		if first >= total || both > total*percent/100 {
			t.Errorf("%s: want less than 100%% before the kill, and at most %d%% in all", name, percent)
		}
	}

	copyWithKill("backup", append(c.backupOf("client.mx"), "--pool", with[3]), func(d *daemon) { succeeds(t, d.Wait()) })
	c.run("set", "shipped", "--conf", c.admin)
	copyWithKill("ship", append(ship, "--data", c.path("copy")), func(*daemon) { c.shippedUntil(c.path("copy"), time.Now()) })

	c.burn("work", "copy")
	c.run("rebuild", "--from", c.path("backups"), "--key-file", c.path("keys"), "--data", c.path("restored"))
	restored := harness.Start(t, harness.Options{Data: c.path("restored"), Args: []string{"--s3", "off"}})
	mail.verify(t, restored.Mount)
	point, _ = c.rebuilt(with)
	mail.verify(t, point)
}

// A shipper logs its start although the cluster does not respond, and exits with the cause when it is revoked.
func TestShipperRevoked(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	_, _, ship := c.outside()
	c.run("set", "shipped", "--conf", c.admin)
	mon := c.all[0]
	mon.Freeze()
	d := c.start("ship", append(ship, "--data", c.path("copy"))...)
	d.Await("the shipper logs its start", func() bool { return strings.Contains(d.Log(), "connecting to the cluster") })
	mon.Thaw()
	c.shippedUntil(c.path("copy"), time.Now())
	c.run("auth", "revoke", "client.ship", "--conf", c.admin)
	if err := d.Wait(); err == nil || !strings.Contains(d.Log(), "were revoked") {
		t.Errorf("the revoked shipper ended with %v", err)
	}
}
