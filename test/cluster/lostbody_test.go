package cluster

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

const rottenFile = "/" + plainAccount + "/cur/rotten"

// rotOneMessage stores some small messages, and damages one while a daemon is stopped. It returns
// the others, and a function that undoes the damage.
func (r *restoreTest) rotOneMessage(point string, osd *daemon) (intact map[string]string, undo func()) {
	intact = map[string]string{}
	r.write(point, map[string]string{plainAccount + "/cur/before": noise(3000)}, intact)
	mark := writeRandom(r.t, harness.Rand(r.t), point+rottenFile, 5000)
	r.write(point, map[string]string{plainAccount + "/cur/after": noise(3000), "example.org/other/cur/mail": noise(3000)}, intact)
	return intact, r.rot(mark, osd)
}

// rot overwrites some stored bytes while a daemon is stopped.
func (r *restoreTest) rot(mark []byte, osd *daemon) (undo func()) {
	r.stop(osd)
	defer r.restart(osd)
	if undo = r.overwrite(mark, osd); undo == nil {
		r.t.Fatal("no segment has the message")
	}
	return undo
}

// overwrite returns nil if the stopped daemon does not have the bytes.
func (r *restoreTest) overwrite(mark []byte, osd *daemon) (undo func()) {
	segments, err := filepath.Glob(r.path(osd.name + "/osd*/chunks/*"))
	r.must(err)
	for _, name := range segments {
		content, err := os.ReadFile(name)
		r.must(err)
		if at := bytes.Index(content, mark); at >= 0 {
			put := func(b []byte) {
				f, err := os.OpenFile(name, os.O_WRONLY, 0)
				r.must(err)
				_, err = f.WriteAt(b, int64(at))
				r.must(errors.Join(err, f.Close()))
			}
			put(make([]byte, len(mark)))
			return func() { put(mark) }
		}
	}
	return nil
}

func (r *restoreTest) wantOnlyOneLost(point string, intact map[string]string) {
	r.t.Helper()
	r.sameText(point, intact)
	if _, err := os.ReadFile(point + rottenFile); !errors.Is(err, unix.EIO) {
		r.t.Errorf("read of the lost message: %v, want EIO", err)
	}
}

func TestLostBodyOnSingleNode(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, d := r.up("node")
	harness.NoTrash(t, point)
	intact, _ := r.rotOneMessage(point, d)
	awaitMount(d, point)
	backUpIncomplete := func(to string) {
		r.must(os.MkdirAll(r.path(to), 0o700))
		r.refused(9, "lacks 1 chunk", "backup", "--to", r.path(to), point)
		r.awaitText(r.printed("health", "detail", point), "damaged file "+rottenFile)
	}
	backUpIncomplete("backups")
	r.rebuild(9, []string{rottenFile}, "--from", r.path("backups"), "--data", r.path("restored"))
	r.refused(9, "", "restore", "--from", r.path("backups"), "--account", plainAccount, "--to", r.path("account"))
	r.sameText(r.path("account"), map[string]string{"cur/after": intact[plainAccount+"/cur/after"]})

	r.must(os.RemoveAll(point + "/" + plainAccount + "/cur"))
	r.refused(9, "1 file cannot be restored", "restore", "--from", r.path("backups"), point+"/"+plainAccount)
	r.sameText(point, intact)

	point, _ = r.up("restored")
	r.wantFailure("HEALTH_ERR", "health", point)
	r.awaitText(r.printed("health", "detail", point), "damaged file "+rottenFile)
	backUpIncomplete("second")
	r.wantOnlyOneLost(point, intact)
	r.must(os.Remove(point + rottenFile))
	harness.Eventually(t, "a complete backup", func() bool { _, err := r.try(r.with("backup", "--to", r.path("second"), point)...); return err == nil })
	harness.Eventually(t, "health clears", func() bool { return !strings.Contains(r.printed("health", "detail", point)(), "damaged") })
}

func TestRestoredStoresNameLostFiles(t *testing.T) {
	c := smallCluster(t, 1)
	r := localRestoreTest(bareCluster(t))
	point, d := r.up("node")
	const large = "/" + plainAccount + "/cur/large"
	r.rotOneMessage(point, d)
	awaitMount(d, point)
	r.rot(writeRandom(t, harness.Rand(t), point+large, 200_000), d)
	awaitMount(d, point)
	r.refused(9, "lacks 2 chunks", "backup", "--to", r.path("backups"), point)

	r.rebuild(9, []string{large, rottenFile}, "--from", r.path("backups"), "--data", r.path("restored"))
	r.rebuild(9, []string{large, rottenFile}, "--from", r.path("backups"), "--conf", c.admin)
	point, _ = r.up("restored")
	for _, store := range []string{point, "--conf=" + c.admin} {
		r.awaitText(r.printed("health", "detail", store), "damaged file "+large, "damaged file "+rottenFile)
	}
}

func TestRescueOfLostBodiesLogsNoError(t *testing.T) {
	r := localRestoreTest(bareCluster(t))
	point, d := r.up("node")
	for _, dir := range []string{"cur", "new", "tmp"} {
		r.must(os.MkdirAll(filepath.Join(point, plainAccount, dir), 0o700))
	}
	small := writeRandom(t, harness.Rand(t), point+rottenFile, 5000)
	large := writeRandom(t, harness.Rand(t), point+rottenFile+"2", 200_000)
	r.run(r.with("backup", "--to", r.path("backups"), point)...)
	r.run(r.with("restore", "--from", r.path("backups"), "--data", r.path("source"))...)
	for _, mark := range [][]byte{small, large} {
		r.rot(mark, d)
		awaitMount(d, point)
	}
	r.stop(d)
	for _, want := range []string{"repaired: " + rottenFile + "\n", "0 messages delivered, 0 other files saved, 0 failed"} {
		out, err := exec.Command(r.bin, r.with("rescue", "--data", r.path("node"), r.path("source"))...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "pillarbox: ") {
			t.Errorf("%v; want %q and no error:\n%s", err, want, out)
		}
	}
}

// TestLostBodyIsNamedWithMoreOSDsThanReplicas needs the denial of an OSD that has no replica of the group.
func TestLostBodyIsNamedWithMoreOSDsThanReplicas(t *testing.T) {
	r := localRestoreTest(smallCluster(t, 4))
	r.healthy(4)
	point, _ := r.mount("mx")
	r.must(os.MkdirAll(filepath.Dir(point+rottenFile), 0o700))
	mark := writeRandom(t, harness.Rand(t), point+rottenFile, 5000)
	for _, d := range r.osdDaemons() {
		r.stop(d)
		r.overwrite(mark, d)
		r.restart(d)
	}
	r.healthy(4)
	r.wantFailure("could not be repaired", "scrub", "--conf", r.admin)
	clusterHealth(r.cluster).await("damaged file " + rottenFile)
}

func TestLostBodyInCluster(t *testing.T) {
	harness.Long(t)
	a, b := localRestoreTest(oneOSDCluster(t)), smallCluster(t, 1)
	point, _ := a.mount("mx")
	intact, undo := a.rotOneMessage(point, a.osdDaemons()[0])
	backup := []string{"backup", "--to", a.path("backups"), "--work-dir", a.path("work"), "--conf", a.admin}
	a.refused(9, "lacks 1 chunk", backup...)
	clusterHealth(a.cluster).await("damaged file " + rottenFile)
	a.rebuild(9, []string{rottenFile}, "--from", a.path("backups"), "--dry-run")

	b.start("replicate", "replicate", "--conf", b.admin, "--peer", a.admin)
	b.awaitReplicated()
	b.awaitCode("STANDBY_INCOMPLETE")
	standby, _ := b.mount("mx")
	a.wantOnlyOneLost(standby, intact)

	undo()
	a.asAdmin("scrub")
	a.run(a.with(backup...)...)
	harness.Eventually(t, "the standby has the message", func() bool { _, err := os.ReadFile(standby + rottenFile); return err == nil })
	b.healthy(1)
	a.sameText(point, intact)
	clusterHealth(a.cluster).await("HEALTH_OK")
}
