package crash

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestTrashGivesWay delivers and deletes more than the disk holds, through a kill.
func TestTrashGivesWay(t *testing.T) {
	const size, messages = 4 << 20, smallDisk / (4 << 20)
	d := newDisk(t, smallDisk)
	n := harness.Start(t, harness.Options{Data: filepath.Join(d.dir, "data")})
	dirs, k := makeMaildirs(t, n.Mount), newKept()
	body := func(i int) []byte { return harness.Incompressible(byte(i), size) }
	path := func(i int) string { return filepath.Join(n.Mount, dirs[i%len(dirs)], "new", fmt.Sprint("m", i)) }
	for i := range messages {
		if err := k.deliver(n.Mount, dirs[i%len(dirs)], fmt.Sprint("m", i), body(i)); err != nil {
			t.Fatalf("delivery %d, with nothing but trash on the disk: %v", i, err)
		}
		if err := os.Remove(path(i)); err != nil {
			t.Fatal(err)
		}
		if i == messages/4 {
			n.Kill9()
			n.Restart()
		}
	}
	if out, _ := exec.Command(harness.Binary(t), "health", "detail", "--data", n.Data).Output(); !strings.Contains(string(out), "TRASH_EVICTED") {
		t.Errorf("health says:\n%s", out)
	}
	var left []int
	list := harness.Run(t, "trash", "ls", n.Mount) + "\n"
	for i := range messages {
		if strings.Contains(list, fmt.Sprintf(" m%d\n", i)) {
			left = append(left, i)
		}
	}
	if len(left) < messages/4 || left[0] != messages-len(left) {
		t.Fatalf("of %d messages the trash holds %v, want the newest ones", messages, left)
	}
	harness.Run(t, "trash", "restore", path(messages-1))
	if got, err := os.ReadFile(path(messages - 1)); !bytes.Equal(got, body(messages-1)) {
		t.Errorf("the restored message differs: %v", err)
	}
	n.Term()
	n.Fsck()
}
