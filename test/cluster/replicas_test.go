package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"

	"github.com/dgraph-io/badger/v4"
)

// forgetName removes a name from the database of an OSD that is stopped, or, without
// remove, says whether it is there.
func (c *cluster) forgetName(osd, name string, remove bool) (found bool) {
	c.t.Helper()
	db, err := badger.OpenManaged(badger.DefaultOptions(c.path(osd + "/osd/db")).WithLogger(nil))
	if err != nil {
		c.t.Fatal(err)
	}
	last := db.MaxVersion()
	txn := db.NewTransactionAt(last, true)
	it := txn.NewIterator(badger.IteratorOptions{Prefix: []byte("S")})
	var key []byte
	for it.Rewind(); it.Valid() && key == nil; it.Next() {
		if k := it.Item().Key(); bytes.HasSuffix(k, []byte(name)) && k[7] == 'd' {
			key = it.Item().KeyCopy(nil)
		}
	}
	it.Close()
	if key != nil && remove {
		err = errors.Join(txn.Delete(key), txn.CommitAt(last+1, nil))
	}
	txn.Discard()
	if err := errors.Join(err, db.Close()); err != nil {
		c.t.Fatal(err)
	}
	return key != nil
}

// TestScrubComparesReplicas takes a message's name out of one OSD's database; scrub finds
// that, and has the replica replaced.
func TestScrubComparesReplicas(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	mount, d := c.mount("mx1")
	dir := filepath.Join(mount, "example.org/user")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"message.1", "message.2", "message.3"} {
		if err := put(filepath.Join(dir, name), bytes.Repeat([]byte(name), 1000)); err != nil {
			t.Fatal(err)
		}
	}
	c.stop(d)
	if out := c.asAdmin("scrub"); strings.Contains(out, "group") {
		t.Errorf("scrub finds something in a good cluster:\n%s", out)
	}
	victim := c.all[2]
	damage := func() (found bool) {
		c.stop(victim)
		found = c.forgetName("osd.1", "message.2", true)
		c.restart(victim)
		c.healthy(3)
		return found
	}
	if !damage() {
		t.Fatal("the name is not in the database")
	}

	// Where recovery is off, nothing is replaced.
	c.run("set", "norecover", "--conf", c.admin)
	const what = "different keys on osd.1: 1 (a name in directory "
	harness.Eventually(c.t, "scrub finds the difference", func() bool { // its leader may be changing
		out, err := c.try("scrub", "--conf", c.admin)
		if err == nil && strings.Contains(out, "DIFFERENT") || err != nil && !strings.Contains(err.Error(), "exit status 9") {
			t.Fatalf("scrub says %v\n%s", err, out)
		}
		if strings.Contains(out, what) {
			return true
		}
		// Who was away for long, as on a busy machine, has taken over the others' state, with the name.
		c.run("unset", "norecover", "--conf", c.admin)
		damage()
		c.run("set", "norecover", "--conf", c.admin)
		return false
	})
	harness.Eventually(c.t, "health tells of it", func() bool {
		out, _ := c.try("health", "detail", "--conf", c.admin)
		return strings.Contains(out, "ERR PG_INCONSISTENT: 1 ") && strings.Contains(out, what)
	})
	c.run("unset", "norecover", "--conf", c.admin)
	harness.Eventually(c.t, "the replica is replaced", func() bool {
		out, _ := c.try("scrub", "--conf", c.admin) // it fails if it meets both the old leader and the new one
		return strings.Contains(out, "replaced placement group ") && strings.Contains(out, what)
	})
	// The next scrub clears this entry.
	harness.Eventually(c.t, "health names the replaced replica", func() bool {
		out, _ := c.try("health", "detail", "--conf", c.admin)
		_, entry, _ := strings.Cut(out, "the last scrub replaced replicas: ")
		return strings.Contains(entry, what)
	})
	harness.Eventually(c.t, "a scrub succeeds", func() bool { _, err := c.try("scrub", "--conf", c.admin); return err == nil })
	c.healthy(3)
	if out := c.asAdmin("scrub"); strings.Contains(out, "placement group") {
		t.Errorf("scrub finds more:\n%s", out)
	}
	c.stop(victim)
	if !c.forgetName("osd.1", "message.2", false) {
		t.Error("the name is still missing")
	}
}

// TestReplicasAreTheSame scrubs while mail is delivered and OSDs are killed, and after an
// account has moved: no replica ever differs.
func TestReplicasAreTheSame(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	osds := c.all[1:4]
	c.healthy(3)
	mount, d := c.mount("mx1")
	scrub := func() (groups int) {
		t.Helper()
		out, err := c.try("scrub", "--format", "json", "--conf", c.admin)
		var found []struct {
			Groups   int
			Replicas []struct{ What string }
		}
		if jerr := json.Unmarshal([]byte(out), &found); jerr != nil {
			t.Fatalf("scrub: %v, %v", jerr, err)
		}
		for _, f := range found {
			groups += f.Groups
			if len(f.Replicas) > 0 {
				t.Errorf("replicas differ: %+v", f.Replicas)
			}
		}
		return groups
	}
	all := func() bool { return scrub() >= 64 || t.Failed() }
	m := c.load(mount, 3, 1)
	m.goesOn(c, "at first")
	harness.Eventually(c.t, "all groups are compared under load", all)
	for _, osd := range osds[:harness.Soak(1, 3)] {
		osd.Kill()
		m.goesOn(c, "without "+osd.name)
		scrub()
		c.restart(osd)
		scrub()
		c.healthy(3)
		harness.Eventually(c.t, "all groups are compared with "+osd.name+" again", all)
	}
	m.end()
	if err := errors.Join(os.Mkdir(filepath.Join(mount, "example.net"), 0o755), os.Rename(filepath.Join(mount, "example.org/user0"), filepath.Join(mount, "example.net/user0"))); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(c.t, "all groups are compared after an account has moved", all)
	c.stop(d)
}
