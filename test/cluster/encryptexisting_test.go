package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

const (
	earlierAccount = "example.org/alice"
	exemptFile     = "exempt.test/bob/cur/1"
	unencrypted    = "MAIL_UNENCRYPTED"
)

// earlierMail is the mail of a store before encryption is turned on.
type earlierMail struct {
	*erasureTest                      // its secrets include the deleted files
	deleted      []string             // they are in the trash
	times        map[string]time.Time // of modification
}

func (m *earlierMail) add(point, name string, size int) {
	body := harness.Incompressible(byte(len(m.secrets)+1), size)
	m.secrets[name], m.kept[name] = body, body
	path := filepath.Join(point, name)
	m.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), put(path, body)))
}

// newEarlierMail writes each kind of extent into a live, a held and a removed account, into the trash, into a pack and above the accounts.
func newEarlierMail(r *restoreTest, point string, store ...string) *earlierMail {
	m := &earlierMail{erasureTest: &erasureTest{restoreTest: r, secrets: coldMail{}, kept: coldMail{}}, times: map[string]time.Time{}}
	admin := func(args ...string) { m.run(append(args, store...)...) }
	admin("trash", "set", "--yes", point, "30d")
	for _, dir := range []string{earlierAccount + "/cur", earlierAccount + "/deleted", "example.org/removed/cur", "example.org/packed/cur", "held.test/carol/cur"} {
		for _, size := range []int{400, 5000, 6000, 200_000} {
			m.add(point, fmt.Sprint(dir, "/", size), size)
		}
	}
	m.add(point, earlierAccount+"/cur/large", 5<<20)
	m.add(point, "example.org/list", 400)
	m.write(point, map[string]string{exemptFile: noise(3000)}, map[string]string{})
	admin("hold", "set", "--keep", "99y", "--lock", point+"/held.test")
	admin("tier", "set", "--yes", point+"/example.org/packed", "data", "1s")
	harness.Eventually(m.t, "small bodies are packed", func() bool { return m.pooled(point + "/example.org/packed/cur/6000")["data"] == 1 })
	admin("tier", "set", "--yes", point+"/example.org/packed", "off")

	for _, name := range slices.Sorted(maps.Keys(m.kept)) {
		info, err := os.Stat(filepath.Join(point, name))
		m.must(err)
		if m.times[name] = info.ModTime(); strings.Contains(name, "/deleted/") || strings.Contains(name, "/removed/") {
			m.deleted = append(m.deleted, name)
			m.must(os.Remove(filepath.Join(point, name)))
			delete(m.kept, name)
		}
	}
	m.must(os.RemoveAll(point + "/example.org/removed"))
	return m
}

func (c *cluster) isEncrypted(path string) bool {
	c.t.Helper()
	return !slices.ContainsFunc(c.extents(path), func(e extent) bool {
		_, hex, _ := strings.Cut(e.Chunk, ".")
		version, err := strconv.ParseUint(hex, 16, 64)
		return err != nil || !objstore.ChunkID{Version: version}.Sealed()
	})
}

// wantNewMailEncrypted delivers into an earlier account.
func (m *earlierMail) wantNewMailEncrypted(point, account string) {
	m.t.Helper()
	for _, size := range []int{300, 200_000} {
		name := fmt.Sprint(account, "/tmp/new", len(m.secrets))
		m.add(point, name, size)
		if !m.isEncrypted(filepath.Join(point, name)) {
			m.t.Errorf("%s is stored unencrypted through %s", name, point)
		}
	}
}

// wantConverted also restores the trash.
func (m *earlierMail) wantConverted(point string) {
	m.t.Helper()
	for name := range m.kept {
		info, err := os.Stat(filepath.Join(point, name))
		m.must(err)
		if was, known := m.times[name]; known && !info.ModTime().Equal(was) {
			m.t.Errorf("the time of %s has changed from %v to %v", name, was, info.ModTime())
		}
		if !m.isEncrypted(filepath.Join(point, name)) {
			m.t.Errorf("%s is still unencrypted", name)
		}
	}
	m.run("trash", "restore", "--all-files", point+"/example.org")
	for _, name := range m.deleted {
		m.kept[name] = m.secrets[name]
	}
	m.kept.verify(m.t, point)
}

// wantErasedFromDisks moves the daemons' clock past the delay of an erasure pass.
func (m *earlierMail) wantErasedFromDisks(clock *harness.Clock, daemons ...*daemon) {
	m.t.Helper()
	time.Sleep(6 * time.Second) // a flush records the deletions
	clock.Set(8 * 24 * time.Hour)
	for _, d := range daemons {
		var found []string
		for late := range harness.Poll() {
			if found = m.search(m.path(d.name)); len(found) == 0 || late {
				break
			}
		}
		if len(found) > 0 {
			m.t.Errorf("unencrypted mail remains: %q", found)
		}
	}
}

func TestEncryptExistingAccountsOnSingleNode(t *testing.T) {
	clock := harness.ShiftDaemons(t)
	r := localRestoreTest(bareCluster(t))
	point, d := r.up("node")
	m := newEarlierMail(r, point)
	m.awaitFound(r.path("node"), "alice/cur/400$", "alice/cur/5000$", "alice/cur/200000$")
	r.run("key", "encrypt", "--off", point+"/exempt.test")
	r.run(r.with("backup", "--to", r.path("backups"), point)...)
	r.stop(d)

	for range 3 { // the conversion begins when the mount serves
		point, d = r.up("node", "--encrypt")
		m.wantNewMailEncrypted(point, earlierAccount)
		d.Kill()
		harness.Eventually(t, "the mount is dead", func() bool { return !mounted(point) })
	}
	point, d = r.up("node")
	m.kept.verify(t, point)
	if out := r.run("key", "convert", point); out != "the conversion is complete" {
		t.Errorf("key convert printed %q", out)
	}
	if out, _ := r.try("health", point); strings.Contains(out, unencrypted) {
		t.Errorf("health after the conversion:\n%s", out)
	}
	if r.isEncrypted(filepath.Join(point, exemptFile)) {
		t.Error("the exempt domain was converted")
	}
	m.wantErasedFromDisks(clock, d)
	m.wantConverted(point)

	r.must(os.Rename(point+"/exempt.test/bob", point+"/example.org/bob"))
	harness.Eventually(t, "the moved account is encrypted", func() bool { return r.isEncrypted(point + "/example.org/bob/cur/1") })

	r.run(r.with("backup", "--to", r.path("backups"), point)...)
	r.run(r.with("restore", "--from", r.path("backups"), "--data", r.path("restored"))...)
	restored, _ := r.up("restored")
	m.kept.verify(t, restored)
	r.stop(d)
	r.run("fsck", "--data", r.path("node"))
}

func TestEncryptExistingAccountsOnCluster(t *testing.T) {
	harness.Long(t)
	clock := harness.ShiftDaemons(t)
	r := localRestoreTest(smallCluster(t, 3))
	r.healthy(3)
	osds, keys := slices.Clone(r.all[1:4]), "key-file="+r.path("keys")
	a, mountA := r.mount("a", keys)
	b, _ := r.mount("b", keys)
	keyless, _ := r.mount("keyless")
	m := newEarlierMail(r, a, "--conf", r.admin)

	// A host without the key file would lose the accounts.
	r.run("key", "encrypt", "--off", a+"/exempt.test")
	r.wantFailure("has no key file", "key", "encrypt", a)
	m.kept.verify(t, keyless)

	// Host b has cached the extents, and has stored the first chunks of an open file.
	m.kept.verify(t, b)
	const openName = earlierAccount + "/cur/open"
	body := harness.Incompressible(200, 9<<20)
	open, err := os.Create(filepath.Join(b, openName))
	r.must(err)
	defer func() { _ = open.Close() }() // after a failure
	_, err = open.Write(body[:len(body)-1000])
	r.must(err)

	r.run("key", "encrypt", "--skip-client", "client.keyless", a)
	mountA.Kill()
	m.wantNewMailEncrypted(b, earlierAccount)
	m.wantNewMailEncrypted(b, "held.test/carol")
	if _, detail := r.checkDetail(unencrypted); detail == nil {
		t.Error("health has forgotten the conversion with the host that began it")
	}
	osds[0].Kill()
	m.kept.verify(t, b)
	r.restart(osds[0])
	_, err = open.Write(body[len(body)-1000:])
	r.must(errors.Join(err, open.Sync(), open.Close()))
	m.kept[openName], m.secrets[openName] = body, body

	// A mail host must not rewrite held mail.
	a, _ = r.mount("a", keys)
	r.awaitHealthDetail("1 account has unencrypted mail", "under a hold")
	r.wantFailure("still has unencrypted mail", "destroy-keys", "--yes", b+"/held.test/carol")
	r.wantFailure("an admin's credentials", r.with("key", "convert", "--conf", r.path("client.b"))...)
	r.asAdmin(r.with("key", "convert")...)
	harness.Eventually(t, "the warning ends", func() bool {
		_, detail := r.checkDetail(unencrypted)
		return detail == nil
	})
	if _, err := os.ReadFile(filepath.Join(keyless, openName)); err == nil {
		t.Errorf("a host without the key can read %s", openName)
	}
	m.wantConverted(a)
	m.kept.verify(t, b)
	m.wantErasedFromDisks(clock, osds...)
}

// The last release left the earlier accounts unencrypted, and cannot read one during its conversion.
func TestUpgradeEncryptsEarlierAccounts(t *testing.T) {
	harness.Long(t)
	r := localRestoreTest(bareCluster(t))
	r.bin = harness.ReleasedBinary(t, harness.NewestRelease())
	r.firstMetaGroups = 4
	r.found(1)
	for _, pool := range []string{"meta", "data"} {
		r.asAdmin("pool", "set", pool, "size", "1", "--force")
	}
	servers, keys := slices.Clone(r.all), "key-file="+r.path("keys")
	a, _ := r.mount("a", keys)
	b, _ := r.mount("b", keys)
	mail := coldMail{}
	mail.add(t, a, earlierAccount, 20)
	r.run("key", "encrypt", a)

	released := r.bin
	r.bin = harness.Binary(t)
	for _, d := range servers {
		r.stop(d)
		r.restart(d)
	}
	r.run("reload", "--binary", r.bin, a)
	r.awaitHealthDetail(unencrypted, "mount client.b on host", "needs an upgrade")
	r.wantFailure("programs before release 0.8 run", "key", "encrypt", "--skip-client", "client.b", a)
	mail.add(t, b, "example.org/later", 3)
	mail.verify(t, b)
	r.run("reload", "--binary", r.bin, b)
	for name := range mail {
		harness.Eventually(t, name+" is encrypted", func() bool { return r.isEncrypted(filepath.Join(b, name)) })
	}
	mail.verify(t, b)
	r.run(r.with("backup", "--conf", r.admin, "--work-dir", r.path("work"), "--to", r.path("backups"))...)

	const refusal = "has format 14"
	r.wantFailure(refusal, "reload", "--binary", released, a)
	mail.verify(t, a)
	r.bin = released
	r.wantFailure(refusal, r.with("restore", "--from", r.path("backups"), "--data", r.path("restored"))...)
}

// TestEncryptExistingAccountsOffsite converts erasure-coded mail while a standby and a log shipper follow.
func TestEncryptExistingAccountsOffsite(t *testing.T) {
	harness.Long(t)
	r, far := newRestoreTest(smallCluster(t, 3)), smallCluster(t, 1)
	r.healthy(3)
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("pool", "create", "coded", "--type", "erasure", "--k", "2", "--m", "1", "--pgs", "8")
	r.asAdmin("set", "shipped")
	keys := "key-file=" + r.path("keys")
	point, _ := r.mount("mx", keys, "pool=cloud="+r.path("cloud.json"))
	r.must(os.Mkdir(point+"/example.org", 0o755))
	r.asAdmin("pool", "set", point+"/example.org", "coded")
	m := &earlierMail{erasureTest: &erasureTest{restoreTest: r, secrets: coldMail{}, kept: coldMail{}}}
	for _, size := range []int{400, 5000, 200_000, 5 << 20} {
		m.add(point, fmt.Sprint(earlierAccount, "/cur/", size), size)
	}
	wantAll := func(point string) {
		t.Helper()
		for name := range m.kept {
			harness.Eventually(t, name+" is encrypted", func() bool { return r.isEncrypted(filepath.Join(point, name)) })
		}
		m.kept.verify(t, point)
	}
	shipper := r.start("ship", r.with(append([]string{"ship", "--conf", r.admin, "--data", r.path("ship")}, r.pool...)...)...)
	far.start("replicate", "replicate", "--conf", far.admin, "--peer", r.admin, "--peer-pool", "cloud="+r.path("cloud.json"))
	far.awaitReplicated()
	standby, _ := far.mount("far", keys)
	m.kept.verify(t, standby)

	harness.Eventually(t, "the primary knows the standby's keys", func() bool {
		_, err := r.try("key", "encrypt", point)
		return err == nil
	})
	r.asAdmin(r.with("key", "convert")...)
	wantAll(point)
	if r.pooled(point + "/" + earlierAccount + "/cur/200000")["coded"] == 0 {
		t.Error("the conversion has moved mail out of its pool")
	}
	far.awaitReplicated()
	wantAll(standby)
	conn, err := stack.Dial(t.Context(), far.admin, slog.New(slog.DiscardHandler))
	r.must(err)
	if conn.Map.Format != objstore.MixedFormat {
		t.Errorf("the standby's map has format %d", conn.Map.Format)
	}
	r.must(conn.Close())

	r.shippedUntil(r.path("ship"), time.Now())
	r.stop(shipper)
	r.run(r.with("restore", "--from", r.path("cloud.json"), "--copy", "--data", r.path("restored"))...)
	restored, _ := r.up("restored")
	wantAll(restored)
}
