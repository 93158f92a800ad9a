package cluster

import (
	"os"
	"os/exec"
	"testing"
)

func TestBackupRepairsLostAndDamagedObjects(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, _ := r.up("node", "--encrypt")
	r.sameSizes(point, "m", map[string]string{})
	backup := r.with("backup", "--to", r.path("backups"), point)
	r.run(backup...)
	for _, damage := range []string{`rm "$f"`, `printf damage | dd of="$f" bs=1 seek=5000 conv=notrunc`} {
		r.must(exec.Command("sh", "-ec", `f=$(find "$0" -type f -size +40k | head -1); `+damage, r.path("backups")).Run())
		r.run(backup...)
		r.run(r.with("backup", "verify", "--from", r.path("backups"))...)
	}
	r.awaitText(r.printed("status", point), "last full verification")
}

func TestBackupsContinueAfterSwitchAndRestore(t *testing.T) {
	a, b, _, _ := sitePair(t)
	files, backup := map[string]string{}, a.with("backup", "--to", a.path("backups"))
	a.sameSizes(a.point, "first", files)
	a.asAdmin(append(backup, "--work-dir", a.path("work"))...)
	a.asAdmin("backup", "max-age", "36h")
	b.awaitReplicated()
	b.healthy(1)

	a.asAdmin("demote")
	b.asAdmin("promote")
	b.awaitCode("BACKUP_OLD")
	point, _ := b.mount("mx", "key-file="+a.path("keys"))
	a.sameSizes(point, "second", files)
	b.asAdmin(append(backup, "--work-dir", b.path("work"))...)
	b.healthy(1)

	a.run(a.with("restore", "--from", a.path("backups"), "--data", a.path("restored"))...)
	point, _ = a.up("restored")
	a.sameText(point, files)
	a.awaitText(a.printed("health", point), "BACKUP_OLD")
	a.wantFailure("add --adopt", append(backup, point)...)
	a.awaitText(a.printed("health", "detail", point), "BACKUP_FAILED", "add --adopt")
	a.run(append(backup, "--adopt", point)...)
	a.must(os.Mkdir(point+"/example.org/new", 0o700))
	a.run(append(backup, point)...)
	a.run("health", point)
	a.run(a.with("backup", "verify", "--from", a.path("backups"))...)
	b.wantRefusal("was cloned", append(backup, "--work-dir", b.path("work"))...)
}

func TestDefaultBackupAgeSurvivesSwitchAndRestore(t *testing.T) {
	a, b, _, _ := sitePair(t)
	a.asAdmin(a.with("backup", "--to", a.path("backups"), "--work-dir", a.path("work"))...)
	b.awaitReplicated()
	a.asAdmin("demote")
	b.asAdmin("promote")
	a.run(a.with("restore", "--from", a.path("backups"), "--data", a.path("restored"))...)
	point, _ := a.up("restored")
	c := smallCluster(t, 1)
	c.asAdmin(a.with("restore", "--from", a.path("backups"))...)
	for _, store := range []string{"--conf=" + b.admin, "--conf=" + c.admin, point} {
		a.awaitText(a.printed("status", store), "no complete backup is recorded; maximum age 8d")
	}
}
