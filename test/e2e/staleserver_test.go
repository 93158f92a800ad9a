package e2e

import (
	"os"
	"testing"

	"pillarbox/test/harness"
)

// TestFailbackKeepsNewerServer fails over to a server that was rolled back.
func TestFailbackKeepsNewerServer(t *testing.T) {
	harness.Long(t)
	c := startWithoutWitness(t)
	snapshot := c.Path("snapshot", "")
	thaw := c.Freeze("a")
	must(t, 0, "cp", "-a", "--sparse=always", c.Path("a", ""), snapshot)
	thaw()
	file := c.Mount("b") + "/newer-mail"
	harness.Eventually(t, "a write", func() bool { return os.WriteFile(file, []byte("text"), 0o644) == nil })
	must(t, 0, "sync", file)
	harness.Eventually(t, "server b has flushed it", func() bool {
		return must(t, 0, "sh", "-c", `grep -rl newer-mail "$0" || true`, c.Path("b", "osd/osd/db")) != ""
	})
	c.PowerOff("a")
	c.PowerOff("b")
	// Like a disk snapshot, this keeps the inodes.
	must(t, 0, "rsync", "-a", "--inplace", "--delete", "--ignore-times", snapshot+"/", c.Path("a", ""))

	c.Restart("a")
	harness.Eventually(t, "the failover", func() bool {
		_, err := c.Try("a", "failover", "--data", c.Path("a", "mon"), "--yes", "b")
		return err == nil
	})
	c.Restart("b")
	c.AwaitHealth("a", "FENCED_AHEAD")
	refused(t, c, "a failback would overwrite them", "a", "failback")
}
