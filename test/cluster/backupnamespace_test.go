package cluster

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// As in a second container, only the command has the backup's volume.
func TestBackupRefusesDirectoryOfAnotherNamespace(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	point, _ := r.up("node")
	backUp := func(script string) (string, error) {
		args := []string{"--mount", "sh", "-ec", script + `; exec "$@"`, r.path("backups"), r.bin}
		out, err := exec.Command("unshare", append(args, r.with("backup", "--to", r.path("backups"), point)...)...).CombinedOutput()
		return string(out), err
	}
	if out, err := backUp(`mount -t tmpfs volume "$0"`); err == nil || !strings.Contains(out, "does not see the same directory") {
		t.Errorf("a backup to another volume returned %v: %s", err, out)
	}
	if files, err := os.ReadDir(r.path("backups")); err != nil || len(files) > 0 {
		t.Errorf("the store wrote %v below the volume: %v", files, err)
	}
	if out, err := backUp(`mount --bind "$0" "$0"`); err != nil {
		t.Errorf("a backup to a shared volume returned %v: %s", err, out)
	}
}
