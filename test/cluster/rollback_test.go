package cluster

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// snapshot copies the directories of daemons while they are stopped. The result rolls them back.
func (r *restoreTest) snapshot(daemons ...*daemon) (rollBack func()) {
	restartAfter := func(script string) {
		r.t.Helper()
		for _, d := range daemons {
			r.stop(d)
			r.must(exec.Command("sh", "-ec", script, "sh", r.path(d.name)).Run())
		}
		for _, d := range daemons {
			r.restart(d)
		}
	}
	restartAfter(`cp -a --sparse=always "$1" "$1.snapshot"`)
	return func() { restartAfter(`rm -r "$1"; mv "$1.snapshot" "$1"`) }
}

func TestBackupAndImportAfterRollback(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, d := r.up("node", "--encrypt")
	backup := []string{"backup", "--data", r.path("node"), "--to", r.path("backups")}
	load := []string{"import", "--no-verify", "--state", r.path("journal"), r.path("src"), point}
	files := map[string]string{}
	deliver := func(name string) {
		r.write(r.path("src/"+plainAccount), map[string]string{name: noise(200_000)}, files)
		r.run(load...)
		r.run(r.with(backup...)...)
	}
	deliver("cur/sunday")
	rollBack := r.snapshot(d)
	awaitMount(d, point)
	deliver("cur/monday")
	rollBack()
	awaitMount(d, point)
	r.write(point+"/"+plainAccount, map[string]string{"cur/tuesday": noise(200_000)}, map[string]string{})

	for range 3 { // a refused run must not catch up with the bookmark
		r.refused(7, "gone back in time", backup...)
		r.wantFailure("delete the journal", load...)
	}
	if out, err := r.try("health", "detail", point); err == nil || !strings.Contains(out+err.Error(), "BACKUP_FORKED") {
		t.Errorf("health after a refused backup: %s, %v", out, err)
	}
	r.run(r.with("rebuild", "--from", r.path("backups"), "--account", plainAccount, "--to", r.path("restored"))...)
	r.sameText(r.path("restored"), files)

	r.must(errors.Join(os.Rename(r.path("backups"), r.path("kept")), os.Mkdir(r.path("backups"), 0o700), os.Remove(r.path("journal"))))
	deliver("cur/wednesday")
	r.sameText(point+"/"+plainAccount, files)
	r.run("health", point)
}

func TestKeyOfBackupsIsNotForgotten(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, _ := r.up("node", "--encrypt")
	r.write(point, map[string]string{sealedAccount + "/cur/1": noise(1000)}, map[string]string{})
	r.must(os.Mkdir(r.path("second"), 0o700))
	backUp := func(location string, flags ...string) {
		r.run(append(r.with("backup", "--data", r.path("node"), "--to", r.path(location)), flags...)...)
	}
	_, list, _ := strings.Cut(r.run(r.with("key", "ls")...), "\n")
	forget := append(r.with("key", "forget"), strings.Fields(list)[0], point)
	backUp("backups")
	backUp("second")
	r.run(r.with("key", "rotate")...)
	r.run(append(r.with("key", "rewrap"), point)...)

	for _, location := range []string{"backups", "second"} {
		r.wantFailure(r.path(location), forget...)
		backUp(location)
		r.wantFailure(r.path(location), forget...)
		time.Sleep(time.Second)
		backUp(location, "--retention", "1s")
	}
	r.run(forget...)
	for _, location := range []string{"backups", "second"} {
		r.run(r.with("backup", "verify", "--from", r.path(location))...)
	}
}
