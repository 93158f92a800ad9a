package cluster

import (
	"os"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestMergeFromShippedData restores small and large messages from the history of a running store.
func TestMergeFromShippedData(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	files, d := r.mixedNode()
	harness.NoTrash(t, r.point)
	r.stop(d)
	point, _ := r.up("node", append([]string{"--ship-bodies", "on", "--durability", "remote", "--retention", "1d"}, r.pool...)...)
	r.awaitCovered("--data", r.path("node"))
	r.write(point, map[string]string{plainAccount + "/cur/last": oldText(2, 100_000)}, files)
	time.Sleep(2 * time.Millisecond) // timestamps are rounded up
	before := time.Now().Format(time.RFC3339Nano)

	r.must(os.RemoveAll(point + "/" + plainAccount + "/cur"))
	r.must(os.RemoveAll(point + "/" + sealedAccount))
	r.write(point, map[string]string{plainAccount + "/cur/newer": oldText(3, 1000)}, files)
	out := r.run(r.with("restore", "--from", r.path("cloud.json"), "--at", before, point)...)
	if !strings.Contains(out, "restored 1 account, 1 message;") {
		t.Errorf("the restore prints:\n%s", out)
	}
	r.sameText(point, files)

	// With remote durability, this fails if the restore has fenced the store.
	r.write(point, map[string]string{plainAccount + "/cur/unfenced": oldText(4, 1000)}, files)
}
