package cluster

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// TestRescueFromAncestor finds the killed OSDs of an encrypted cluster after two restores.
// Large bodies are erasure-coded, so one disk alone cannot supply them.
func TestRescueFromAncestor(t *testing.T) {
	harness.Long(t)
	r := localRestoreTest(smallCluster(t, 2))
	r.must(os.Mkdir(r.path("db"), 0o700))
	r.osdArgs = []string{"--db-dir", r.path("db")}
	r.addOSD(2)
	old := slices.Clone(r.all)
	r.healthy(3)
	r.asAdmin("pool", "create", "wide", "--type", "erasure", "--k", "2", "--m", "1", "--pgs", "4")
	r.asAdmin("pool", "set", "/", "wide")
	point, mount := r.mount("mx", "key-file="+r.path("keys"))
	r.must(os.Mkdir(point+"/secret.org", 0o755))
	r.run("key", "encrypt", point+"/secret.org")
	files := map[string]string{}
	r.sameSizes(point, "early", files)
	r.asAdmin(r.with("backup", "--work-dir", r.path("work"), "--to", r.path("backups"))...)
	r.sameSizes(point, "late", files)
	r.write(point, map[string]string{"secret.org/newcomer/cur/1": oldText(1, 300_000)}, files)
	r.stop(mount)
	for _, d := range old {
		d.Kill()
	}

	r.must(os.Mkdir(r.path("second"), 0o700))
	r.run(r.with("restore", "--from", r.path("backups"), "--data", r.path("child"))...)
	_, node := r.up("child")
	r.run(r.with("backup", "--data", r.path("child"), "--to", r.path("second"))...)
	r.stop(node)
	r.run(r.with("restore", "--from", r.path("second"), "--data", r.path("grandchild"))...)

	checksums := func() string {
		out, err := exec.Command("sh", "-ec", `find "$@" -type f -exec cksum {} + | sort`, "sh", r.path("osd.2"), r.path("db")).Output()
		r.must(err)
		return string(out)
	}
	before, rescue := checksums(), []string{"rescue", "--data", r.path("grandchild"), r.path("osd.2")}
	r.refused(9, "keep the sources", rescue...)
	readOnly := r.path("osd.0")
	r.must(unix.Mount(readOnly, readOnly, "", unix.MS_BIND, ""))
	defer func() { r.must(unix.Unmount(readOnly, 0)) }()
	r.must(unix.Mount("", readOnly, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
	want := "3 messages delivered, 0 other files saved, 0 failed\nThe sources can be emptied."
	if out := r.run(r.with(append(rescue, readOnly)...)...); !strings.Contains(out, want) {
		t.Errorf("with a second disk:\n%s", out)
	}
	if checksums() != before {
		t.Error("the rescue has changed its source")
	}
	point, _ = r.up("grandchild")
	r.sameText(point, files)
}
