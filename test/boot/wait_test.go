package boot

import (
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

func keyFile(t *testing.T) string {
	keys := filepath.Join(t.TempDir(), "keys")
	harness.Run(t, "key", "create", "--key-file", keys)
	return keys
}

// After a power cut, the clients start first, then the monitor, then the OSDs.
func TestPowerReturns(t *testing.T) {
	c := harness.StartCluster(t)
	conf, revokedConf := t.TempDir(), t.TempDir()
	c.Join("mx", conf)
	c.Join("old", revokedConf)
	harness.Run(t, "auth", "revoke", "client.old", "--conf", c.Conf)
	c.Mon.Kill()
	for _, osd := range c.OSDs {
		osd.Kill()
	}
	osdArgs := func(i int) []string {
		args := c.OSDs[i].Cmd.Args
		return args[1:slices.Index(args, "--token")]
	}

	point, fstabPoint := t.TempDir(), t.TempDir()
	mount := startUnit(t, "up", "--conf", conf, "-o", "timeout=3s", point)
	gateway := startUnit(t, "s3", "--conf", conf, "--addr", harness.FreePort(t))
	dashboard := startUnit(t, "dashboard", "--conf", c.Conf, "--addr", harness.FreePort(t), "--state-dir", t.TempDir(), point)
	osd := startUnit(t, osdArgs(0)...)
	shipper := startUnit(t, "ship", "--conf", conf, "--data", t.TempDir(), "--key-file", keyFile(t), "--pool", "cloud="+t.TempDir()+"/unread")
	revoked := startUnit(t, "up", "--conf", revokedConf, t.TempDir())
	stopped := []*unit{startUnit(t, "up", "--conf", conf, t.TempDir()), startUnit(t, "s3", "--conf", conf, "--addr", harness.FreePort(t))}
	atBoot := harness.Daemon(t, mountHelper(t, true, fstabPoint, "conf="+conf))

	for _, byHand := range []*harness.Process{
		harness.Daemon(t, pillarbox(t, "up", "--conf", conf, t.TempDir())),
		harness.Daemon(t, mountHelper(t, false, t.TempDir(), "conf="+conf)),
	} {
		exits(t, byHand, 1, "no monitor is reachable")
	}
	for _, u := range append(stopped, mount, gateway, osd, shipper, revoked) {
		u.awaitMessage("STATUS=waiting for the monitors: ")
		u.awaitMessage("EXTEND_TIMEOUT_USEC=")
	}
	dashboard.awaitMessage("STATUS=waiting for the mount: ")
	logs(atBoot, "pillarbox: waiting for the monitors: ")
	for _, u := range stopped {
		u.Signal(unix.SIGTERM)
		exits(t, u.Process, 0, "stopped by a signal")
	}

	harness.Daemon(t, exec.Command(c.Mon.Cmd.Path, c.Mon.Cmd.Args[1:]...))
	exits(t, revoked.Process, 1, "revoked")
	exits(t, shipper.Process, 1, "pillarbox set shipped")
	mount.awaitMessage("STATUS=waiting for the OSDs: ")
	if mount.sent("READY=1") || harness.Mounted(point) {
		t.Fatal("the mount is up without a majority of the OSDs")
	}

	harness.Daemon(t, pillarbox(t, osdArgs(1)...))
	harness.Daemon(t, pillarbox(t, osdArgs(2)...))
	for _, u := range []*unit{osd, mount, gateway, dashboard} {
		u.awaitMessage("STATUS=\n")
		u.awaitMessage("READY=1")
	}
	exits(t, atBoot, 0, "")
	c.AwaitHealthy()
	check(t, os.WriteFile(fstabPoint+"/file", nil, 0o600))
	_, err := os.Stat(point + "/file")
	check(t, err)
	harness.Run(t, "umount", fstabPoint)
	check(t, gateway.Stop())
	check(t, mount.Stop())
}

// A single node needs its external pool only to claim it, on the first start with that pool.
func TestExternalPoolIsDown(t *testing.T) {
	var status atomic.Int32
	settings, _ := provider.Pillarbox(t)
	settings = provider.WithQuirks(t, settings, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if code := int(status.Load()); code != http.StatusOK {
			w.WriteHeader(code)
			return
		}
		next.ServeHTTP(w, r)
	})
	settings["type"] = "s3"
	text, err := json.Marshal(settings)
	check(t, err)
	config := filepath.Join(t.TempDir(), "pool.json")
	check(t, os.WriteFile(config, text, 0o600))
	args := []string{"up", "--data", t.TempDir(), "--s3", "off", "--key-file", keyFile(t), "--pool", "cloud=" + config, t.TempDir()}

	status.Store(http.StatusForbidden)
	exits(t, startUnit(t, args...).Process, 1, "403")

	status.Store(http.StatusBadGateway)
	mount := startUnit(t, args...)
	mount.awaitMessage("STATUS=waiting for the external pool: ")
	status.Store(http.StatusOK)
	mount.awaitMessage("READY=1")
	check(t, mount.Stop())

	status.Store(http.StatusBadGateway)
	mount = startUnit(t, args...)
	mount.awaitMessage("READY=1")
	status.Store(http.StatusOK)
	check(t, mount.Stop())
}
