package crash

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

// TestHoldOnFullDisk checks that eviction takes only the trash that is not held.
func TestHoldOnFullDisk(t *testing.T) {
	harness.Long(t)
	n := harness.Start(t, harness.Options{Data: filepath.Join(newDisk(t, smallDisk).dir, "data")})
	dirs, k := makeMaildirs(t, n.Mount), newKept()
	account := filepath.Dir(filepath.Join(n.Mount, dirs[0]))
	harness.Run(t, "hold", "set", "--keep", "1y", account)
	var held [][]byte
	for i := range 2 * smallDisk / (4 << 20) {
		dir, name, body := dirs[0], fmt.Sprint("m", i), harness.Incompressible(byte(i), 4<<20)
		if i == 3 {
			dir = dirs[1]
		}
		err := k.deliver(n.Mount, dir, name, body)
		if errors.Is(err, syscall.ENOSPC) {
			break
		}
		if err := errors.Join(err, os.Remove(filepath.Join(n.Mount, dir, "new", name))); err != nil {
			t.Fatal(err)
		}
		if dir == dirs[0] {
			held = append(held, body)
		}
	}
	harness.Eventually(t, "health reports the hold and the eviction", func() bool {
		out, _ := exec.Command(harness.Binary(t), "health", "detail", "--data", n.Data).Output()
		return strings.Contains(string(out), "HOLD_SPACE_LOW") && strings.Contains(string(out), "TRASH_EVICTED")
	})
	harness.Run(t, "hold", "set", "--keep", "2y", account)
	n.Kill9()
	n.Restart()
	harness.WantExport(t, account, held)
	harness.Run(t, "hold", "rm", "--yes", account)
	harness.Eventually(t, "deliveries resume", func() bool { return k.deliver(n.Mount, dirs[0], "after", held[0]) == nil })
	n.Term()
	n.Fsck()
}
