package cluster

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

// The releases that write the stores of the upgrade tests. The Makefile builds them.
const (
	firstRelease  = "4c32eff"
	secondRelease = "5f49252"
	thirdRelease  = "843da94d"
	fourthRelease = "f99e9d65"
	fifthRelease  = "db22e4a9"
	sixthRelease  = "508d2437"
)

var releases = []string{firstRelease, secondRelease, thirdRelease, fourthRelease, fifthRelease, sixthRelease, harness.NewestRelease()}

// releasedCluster runs the first release until upgrade is called.
func releasedCluster(t *testing.T) *cluster { return clusterOfRelease(t, firstRelease) }

func clusterOfRelease(t *testing.T, release string) *cluster {
	harness.Long(t)
	c := bareCluster(t)
	c.bin = harness.ReleasedBinary(t, release)
	return c
}

// runsRelease reports whether commands use that release's program. It need not be built.
func (c *cluster) runsRelease(commit string) bool {
	return filepath.Base(filepath.Dir(c.bin)) == commit
}

// upgrade starts a stopped daemon with the current program, which also runs
// all later commands.
func (c *cluster) upgrade(d *daemon) {
	c.bin = harness.Binary(c.t)
	c.restart(d)
}

// upgradeStopped stops all the daemons, and then starts them with the current program. The monitor comes first.
func (c *cluster) upgradeStopped(daemons []*daemon) {
	for _, d := range slices.Backward(daemons) {
		c.stop(d)
	}
	for _, d := range daemons {
		c.upgrade(d)
	}
	c.awaitText(c.printed("upgrade", "--conf", c.admin), "^"+upToDate)
}

const upToDate = "The store uses this release's formats"

func awaitMount(d *daemon, point string) {
	d.Await(d.name+" answers", func() bool { return harness.Mounted(point) })
}

// deliverRealMail adds part of the real mail set, and a message of several chunks, to a load.
func deliverRealMail(m *mail, point string) {
	set, err := mailset.Load()
	if err != nil {
		m.t.Fatal(err)
	}
	bodies := [][]byte{nil, []byte(oldText(1, 9<<20))}
	for i := 0; i < len(set); i += 20 {
		bodies = append(bodies, set[i].Raw)
	}
	for i, b := range bodies {
		if err := m.deliver(point, "example.org/user0/Maildir", fmt.Sprint("real", i), b); err != nil {
			m.t.Fatal(err)
		}
	}
}

// upgradeNode fills a single-node store with the released program, partly
// flushed and partly in the log, and continues with the current one.
func (c *cluster) upgradeNode(args ...string) (*mail, *daemon) {
	point := c.path("mnt")
	if err := os.Mkdir(point, 0o755); err != nil {
		c.t.Fatal(err)
	}
	d := c.start("node", slices.Concat([]string{"up", "--data", c.path("node"), "--s3", "off"}, args, []string{point})...)
	all := &mail{t: c.t, files: map[string][sha256.Size]byte{}}
	deliver := func(round uint64) {
		awaitMount(d, point)
		m := c.load(point, 3, round)
		if round == 1 {
			deliverRealMail(m, point)
		}
		m.goesOn(c, fmt.Sprint("in round ", round))
		m.end()
		maps.Copy(all.files, m.files)
	}
	deliver(1)
	c.stop(d)
	c.restart(d)
	deliver(2)
	d.Kill()
	c.upgrade(d)
	deliver(3)
	all.verify(point)
	c.t.Logf("compared %d messages", all.count())
	return all, d
}

// TestUpgradeShippedStore also rebuilds the store from what both programs shipped.
func TestUpgradeShippedStore(t *testing.T) {
	c := releasedCluster(t)
	_, settings := c.provider()
	if err := os.WriteFile(c.path("cloud.json"), settings, 0o600); err != nil {
		t.Fatal(err)
	}
	c.run("key", "create", "--key-file", c.path("keys"))
	access := []string{"--key-file", c.path("keys"), "--pool", "cloud=" + c.path("cloud.json")}
	all, d := c.upgradeNode(append([]string{"--encrypt"}, access...)...)
	c.stop(d) // ships the rest of the log
	c.run("fsck", "--data", c.path("node"))
	point, d := c.rebuilt(access)
	all.verify(point)
	c.stop(d)
}

// TestUpgradeFullMonitor opens a store whose monitor database the released
// program filled with S3 users, and converts the users to the indexed layout.
func TestUpgradeFullMonitor(t *testing.T) {
	c := releasedCluster(t)
	point, addr := t.TempDir(), harness.FreePort(t)
	data := []string{"--data", c.path("node")}
	d := c.start("node", "up", "--data", c.path("node"), "--s3", addr, point)
	awaitMount(d, point)
	m := c.load(point, 1, 1)
	m.goesOn(c, "before the users")
	m.end()
	var keys []monapi.S3Key
	for {
		args := data
		if len(keys) < 8 { // a table of 1 MB fills the database with fewer commands
			args = append([]string{"--email", fmt.Sprint(strings.Repeat("a", 120_000), len(keys), "@example.org")}, data...)
		}
		key, err := c.createUser(len(keys), args...)
		if err != nil {
			if !strings.Contains(err.Error(), "database space exceeded") {
				t.Fatal(err)
			}
			break
		}
		keys = append(keys, key)
	}
	c.stop(d)
	if _, err := c.try("fsck", "--data", c.path("node")); err == nil {
		t.Fatal("the released program opens the full store")
	}

	c.bin = harness.Binary(t)
	c.run("fsck", "--data", c.path("node"))
	c.upgrade(d)
	awaitMount(d, point)
	m.verify(point)
	c.run("s3", "user", "rm", fmt.Sprint("user", len(keys)), "--data", c.path("node")) // the refused user may exist
	c.wantUsers(len(keys), data...)
	c.stop(d)
	if fi, err := os.Stat(c.path("node/mon/member/snap/db")); err != nil || fi.Size() > 64<<20 {
		t.Fatalf("the database was not defragmented: %v, %v", fi, err)
	}

	c.upgrade(d)
	awaitMount(d, point)
	added, err := c.createUser(len(keys), data...)
	if err != nil {
		t.Fatal(err)
	}
	c.wantUsers(len(keys)+1, data...)
	for _, key := range []monapi.S3Key{keys[0], keys[len(keys)-1], added} {
		c.wantLogin(addr, key)
	}
	c.stop(d)
	c.run("fsck", "--data", c.path("node"))
}

// TestUpgradeRetention enables a retention on a store of the first release.
func TestUpgradeRetention(t *testing.T) {
	r := newRestoreTest(releasedCluster(t))
	files := map[string]string{}
	args := append([]string{"--encrypt", "--durability", "remote"}, r.pool...)
	point, d := r.up("node", args...)
	r.write(point, map[string]string{"cur/1": oldText(1, 200_000)}, files)
	r.stop(d)

	r.bin = harness.Binary(t)
	_, d = r.up("node", append(args, "--retention", "1d")...)
	time.Sleep(2 * time.Millisecond) // timestamps are rounded up
	before := time.Now().Format(time.RFC3339Nano)
	r.must(os.Truncate(point+"/cur/1", 0))
	r.stop(d)

	r.run(r.with("rebuild", "--from", r.path("cloud.json"), "--at", before, "--data", r.path("rebuilt"))...)
	point, d = r.up("rebuilt", r.pool...)
	r.sameText(point, files)
	r.stop(d)
}
