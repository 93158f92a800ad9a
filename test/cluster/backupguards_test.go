package cluster

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"
)

func TestAdoptKeepsNewerBackup(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, _ := r.up("node")
	backup := []string{"backup", "--to", r.path("backups")}
	r.run(r.with(append(backup, "--data", r.path("node"))...)...)
	between := time.Now().Format(time.RFC3339Nano)
	r.write(point, map[string]string{plainAccount + "/cur/newer": noise(1000)}, map[string]string{})
	r.run(r.with(append(backup, "--data", r.path("node"))...)...)
	adopt := func(store string, flags ...string) []string {
		return append([]string{"backup", "--to", r.path("backups"), "--adopt", "--data", r.path(store)}, flags...)
	}

	r.wantWarning(true, "newer backups", "restore", "--from", r.path("backups"), "--at", between, "--data", r.path("older"))
	r.up("older")
	for range 2 { // a refused run must not catch up with the bookmark
		r.refused(7, "is newer than this store", adopt("older", "--retention", "1s", "--yes")...)
	}
	r.run(r.with("restore", "--from", r.path("backups"), "--data", r.path("newest"))...)
	r.up("newest")
	r.run(r.with(adopt("newest")...)...)
	r.run(r.with(adopt("older", "--accept-loss")...)...)
}

func TestTerminatedBackupShowsInHealth(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, _ := r.up("node")
	// The backup blocks while it reads its location's pool file from a pipe.
	r.must(syscall.Mkfifo(r.path("pool.json"), 0o600))
	job := r.start("job", r.with("backup", "--to", r.path("pool.json"), "--data", r.path("node"))...)
	var pipe *os.File
	harness.Eventually(t, "the backup opens the pool file", func() bool {
		pipe, _ = os.OpenFile(r.path("pool.json"), os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return pipe != nil
	})
	defer func() { r.must(pipe.Close()) }()
	job.Signal(syscall.SIGTERM)
	r.awaitText(r.printed("health", "detail", point), "BACKUP_FAILED", "SIGTERM")
}

func TestBackupWithoutWorkDirShowsInHealth(t *testing.T) {
	r := localRestoreTest(smallCluster(t, 1))
	r.refused(2, "needs --work-dir", "backup", "--conf", r.admin, "--to", r.path("backups"))
	r.awaitHealthDetail("BACKUP_FAILED", "--work-dir")
}

func TestMountExpectsConfiguredBackups(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	r.must(os.WriteFile(r.path("settings.toml"), []byte("[backup]\nto = \"/backup/mail\"\n"), 0o600))
	point, _ := r.up("node", "--settings", r.path("settings.toml"))
	r.awaitText(r.printed("status", point), "no complete backup is recorded; maximum age 8d")
}

func TestMonitorExpectsConfiguredBackups(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	r.must(os.WriteFile(r.path("settings.toml"), []byte("[backup]\nto = \"/backup/mail\"\n"), 0o600))
	r.run("init", "--data", r.path("mon"), "--addr", harness.FreePort(t), "--peer-addr", harness.FreePort(t), "--conf", r.path("conf"))
	r.start("mon", "mon", "--data", r.path("mon"), "--settings", r.path("settings.toml"))
	r.awaitText(r.printed("status", "--conf", r.path("conf")), "no complete backup is recorded; maximum age 8d")
}

func TestBadBackupSettingShowsInHealth(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, _ := r.up("node")
	text := fmt.Sprintf("[backup]\ndata = %q\nto = %q\nretention = \"a month\"\n", r.path("node"), r.path("backups"))
	r.must(os.WriteFile(r.path("settings.toml"), []byte(text), 0o600))
	r.refused(2, "a month", "backup", "--settings", r.path("settings.toml"))
	r.awaitText(r.printed("health", "detail", point), "BACKUP_FAILED", "a month")
	r.run(r.with("backup", "--settings", r.path("settings.toml"), "--retention", "30d")...)
	r.run("health", point)
}
