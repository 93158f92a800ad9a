package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestErasedAddressLeavesDisks searches the store's files for the mail and the address of an erased account.
func TestErasedAddressLeavesDisks(t *testing.T) {
	harness.Long(t)
	const address = "k7q2zj9xw4v8m3hy6tb5nc1rd0fgslpa" // as long as the text that search looks for
	e := &erasureTest{restoreTest: newRestoreTest(bareCluster(t)), clock: harness.ShiftDaemons(t)}
	point, node := e.up("node")
	e.deliver(point)
	home := filepath.Join(point, "example.org", address)
	e.must(os.Rename(filepath.Join(point, erasedAccount), home))
	e.secrets["the address"] = append(make([]byte, 200), address...)
	delete(e.secrets, erasedMessage)
	e.awaitFound(e.path("node"), `has the address$`, `/400$`, `/5000$`, `/200000$`)

	e.run("erase", "--yes", home)
	e.awaitFreed(e.path("node"))
	e.wantErased([]*daemon{node}, e.path("node"))
	e.kept.verify(t, point)
}

// TestShippedHistoryObeysErasure restores a shipped state from before an erasure.
func TestShippedHistoryObeysErasure(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(bareCluster(t))
	point, node := r.up("node", slices.Concat([]string{"--durability", "remote", "--retention", "1d"}, r.pool)...)
	for _, account := range []string{"leaver", "stayer"} {
		dir := filepath.Join(point, "example.org", account)
		r.must(errors.Join(os.MkdirAll(dir, 0o700), put(dir+"/message", []byte(account))))
	}
	at := "--at=" + time.Now().Format(time.RFC3339Nano)
	r.run("erase", "--yes", "--key-file", r.path("keys"), filepath.Join(point, erasedAccount))
	r.stop(node)

	restore := func(account string) []string {
		return []string{"restore", at, "--from", r.path("cloud.json"), "--account", "example.org/" + account, "--to", r.path(account)}
	}
	r.refused(1, "was erased", restore("leaver")...)
	out := r.run(r.with(restore("stayer")...)...)
	if text, err := os.ReadFile(r.path("stayer/message")); string(text) != "stayer" || !strings.Contains(out, "restored") {
		t.Errorf("the other account has %q, %v:\n%s", text, err, out)
	}
}

// TestDestroyKeysRefusesBeforeItDestroys has another account in an unavailable group.
func TestDestroyKeysRefusesBeforeItDestroys(t *testing.T) {
	harness.Long(t)
	c := bareCluster(t)
	c.firstMetaGroups = 4
	c.found(0)
	c.asAdmin("balancer", "off")
	c.asAdmin("pool", "set", "--force", "meta", "size", "1")
	c.asAdmin("pool", "set", "meta", "pgs", "8")
	osds := []*daemon{c.addOSD(0), c.addOSD(1), c.addOSD(2)}
	osdOf, keys := c.awaitSoleReplicas(8), c.path("keys")
	c.run("key", "create", "--key-file", keys)
	point, _ := c.mount("mx", "key-file="+keys, "timeout=5s")
	succeeds(t, os.Mkdir(point+"/example.org", 0o755))
	c.run("key", "encrypt", point+"/example.org")
	home, victim := "", -1
	for i := 0; home == "" || victim < 0; i++ {
		account := fmt.Sprintf("%s/example.org/u%d", point, i)
		succeeds(t, os.Mkdir(account, 0o700))
		if osd := osdOf[c.metaGroup(account)]; osd == osdOf[0] {
			home = account
		} else {
			victim = osd
		}
	}
	succeeds(t, put(home+"/message", []byte("text")))
	osds[victim].Kill()

	out, err := exec.Command(harness.Binary(t), "destroy-keys", "--yes", home).CombinedOutput()
	if text, unreadable := os.ReadFile(home + "/message"); err == nil || !strings.Contains(string(out), "no key was destroyed") || string(text) != "text" {
		t.Errorf("the command ends with %v, and the message with %v:\n%s", err, unreadable, out)
	}
}
