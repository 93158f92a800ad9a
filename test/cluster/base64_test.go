package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// base64Fixture is a single-node store with cluster map format 10. It holds base64Mail in a
// plain and an encrypted account. Every release must open it: do not regenerate it.
const base64Fixture = "testdata/store-base64.tar.zst"

// attachedBytes returns incompressible bytes that depend only on the name.
func attachedBytes(name string, n int) (b []byte) {
	for len(b) < n {
		sum := sha256.Sum256(fmt.Append(nil, name, len(b)))
		b = append(b, sum[:]...)
	}
	return b[:n]
}

// base64Mail returns three messages for each account, by path.
func base64Mail(accounts ...string) map[string]string {
	message := func(attachment []byte, lineBreak string) string {
		b := []byte(oldText(1, 1000) + lineBreak)
		for line := range slices.Chunk(attachment, 57) {
			b = append(base64.StdEncoding.AppendEncode(b, line), lineBreak...)
		}
		return string(b) + "--end--" + lineBreak
	}
	files := map[string]string{}
	for _, a := range accounts {
		files[a+"/small"] = message(attachedBytes(a+"/small", 4000), "\n")
		files[a+"/large"] = message(attachedBytes(a, 55_001), "\r\n")
		files[a+"/text"] = message([]byte(oldText(2, 100_000)), "\n")
	}
	return files
}

func (c *cluster) deliverBase64(point string, accounts ...string) {
	c.t.Helper()
	for name, text := range base64Mail(accounts...) {
		succeeds(c.t, os.MkdirAll(filepath.Dir(filepath.Join(point, name)), 0o700))
		succeeds(c.t, writeSynced(filepath.Join(point, name), text))
	}
}

// decodedCopies counts the segments that hold the start of an account's large attachment decoded.
func (c *cluster) decodedCopies(account string) (n int) {
	c.t.Helper()
	segments, err := filepath.Glob(c.dir + "/*/osd*/chunks/*.seg")
	succeeds(c.t, err)
	for _, path := range segments {
		b, err := os.ReadFile(path)
		if succeeds(c.t, err); bytes.Contains(b, attachedBytes(account, 1000)[500:]) {
			n++
		}
	}
	return n
}

func TestBase64Fixture(t *testing.T) {
	c := bareCluster(t)
	harness.Unpack(t, base64Fixture, c.dir)
	n := harness.Start(t, harness.Options{Data: c.path("node"), Args: []string{"--key-file", c.path("keys")}})
	c.sameText(n.Mount, base64Mail("example.org/alice", "secret.org/carol"))
	c.deliverBase64(n.Mount, "example.org/alice/new")
	n.Term()
	n.Fsck()
	for account, want := range map[string]int{"example.org/alice": 1, "example.org/alice/new": 1, "secret.org/carol": 0} {
		if got := c.decodedCopies(account); got != want {
			t.Errorf("%s has %d decoded copies, want %d", account, got, want)
		}
	}
}

func TestUpgradeIsRequiredForBase64Stores(t *testing.T) {
	for _, release := range []string{firstRelease, secondRelease} {
		c := clusterOfRelease(t, release)
		harness.Unpack(t, base64Fixture, c.dir)
		_, err := c.try("up", "--data", c.path("node"), "--s3", "off", "--key-file", c.path("keys"), t.TempDir())
		if exitCodeOf(err) != 6 || !strings.Contains(err.Error(), "has format 10") {
			t.Errorf("%s does not refuse the store: %v", release, err)
		}
		if _, err := c.try("fsck", "--repair", "--data", c.path("node")); err == nil || !strings.Contains(err.Error(), "format") {
			t.Errorf("the fsck of %s does not refuse the store: %v", release, err)
		}
	}
}

// TestUpgradeBase64 writes to replicated and coded pools of a mixed cluster, and then enables the codec.
func TestUpgradeBase64(t *testing.T) {
	c := clusterOfRelease(t, secondRelease)
	c.found(3)
	servers := slices.Clone(c.all)
	c.healthy(3)
	old, oldMount := c.mount("old")
	succeeds(t, os.Mkdir(old+"/coded.org", 0o700))
	c.run("pool", "create", "wide", "--type", "erasure", "--k", "2", "--m", "1", "--pgs", "16", "--conf", c.admin)
	c.run("pool", "set", "/coded.org", "wide", "--conf", c.admin)
	upgrade := func(daemons []*daemon) {
		for _, d := range daemons {
			c.stop(d)
			c.upgrade(d)
			c.healthy(3)
		}
	}
	upgrade(servers[:2]) // a write needs one of the older OSDs
	point, mount := c.mount("new")
	mixed, enabled := []string{"example.org/mixed", "coded.org/mixed"}, []string{"example.org/enabled", "coded.org/enabled"}
	c.deliverBase64(point, mixed...)
	c.sameText(old, base64Mail(mixed...))
	c.refused("osd.2", "compression", "enable-base64", "--force")
	upgrade(servers[2:])
	c.refused("client.old", "compression", "enable-base64")
	c.stop(oldMount)
	c.stop(mount)
	harness.Eventually(t, "the codec is enabled", func() bool {
		_, err := c.try("compression", "enable-base64", "--conf", c.admin)
		return err == nil
	})
	point, mount = c.mount("new")
	c.deliverBase64(point, enabled...)
	c.stop(mount)
	for account, want := range map[string]int{mixed[0]: 0, mixed[1]: 0, enabled[0]: 3, enabled[1]: 1} {
		harness.Eventually(t, fmt.Sprint(account, " has ", want, " decoded copies"), func() bool { return c.decodedCopies(account) == want })
	}

	c.addOSD(3)
	c.healthy(4)
	c.stop(servers[1])
	c.run("osd", "out", "0", "--conf", c.admin)
	c.healthy(3)
	c.run("scrub", "--conf", c.admin)
	c.stop(servers[2]) // reads now need the recovered shards
	point, mount = c.mount("cold")
	c.sameText(point, base64Mail(slices.Concat(mixed, enabled)...))
	c.stop(mount)
}
