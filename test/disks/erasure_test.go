//go:build scale

package disks

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// benchErasure deletes one message in 500, and starts the store eight days later.
func benchErasure(t *testing.T, messages int) {
	_, sequential := sequentialRates(t, hardDisk)
	node, d := agedNode(t, messages)
	harness.NoTrash(t, node.Mount)
	m, deleted := mail{messages}, int64(0)
	for _, i := range harness.Rand(t).Perm(messages)[:messages/500] {
		check(t, os.Remove(m.path(node.Mount, i)))
		deleted += int64(bodySize(i))
	}
	time.Sleep(6 * time.Second) // the OSD flushes, and frees the chunks
	node.Term()
	makeCold(d)

	up := exec.Command(harness.Binary(t), "up", "--data", node.Data, node.Mount)
	up.Env = harness.ShiftedClock(t, 8*24*time.Hour).Env
	var p *harness.Process
	o := measureJob(t, func() { p = harness.Daemon(t, up) }, func() bool {
		if p.Exited() || strings.Contains(p.Log(), "cannot erase") {
			t.Fatal("the erasure has failed")
		}
		return strings.Contains(p.Log(), "erased the remains")
	}, d)
	stored := mb(m.bytes())
	report("%s, %.2f times a sequential read of the mail; %.2f of %.0f MB deleted; wrote %.1f MB/s, in all %.3f times the mail %v",
		o.duration(), o.seconds*sequential/stored, mb(deleted), stored, o.rate(o.Written), mb(o.Written)/stored, o.cost)
}
