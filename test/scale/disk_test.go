//go:build scale

package scale

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// disk is ext4 on a loop device that lasts until the test ends.
type disk struct {
	dir   string
	stats string // the device's counters in sysfs
}

func newDisk(t *testing.T) disk {
	harness.NeedRoot(t)
	image, dir := t.TempDir()+"/image", t.TempDir()
	// Lazy initialization would write during the measurement.
	const script = `truncate -s 4G "$0"; mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "$0"; mount -o loop "$0" "$1"`
	if out, err := exec.Command("sh", "-ec", script, image, dir).CombinedOutput(); err != nil {
		t.Fatalf("mount a loop device on %s: %v\n%s", dir, err, out)
	}
	t.Cleanup(func() { check(t, unix.Unmount(dir, 0)) })
	var st unix.Stat_t
	check(t, unix.Stat(dir, &st))
	return disk{dir, fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev))}
}

// writtenTo returns the bytes that the devices have written. Unsynced data counts only after its writeback.
func writtenTo(t *testing.T, disks []disk) (bytes int64) {
	const writeSectorsField, sectorSize = 6, 512
	for _, d := range disks {
		stats, err := os.ReadFile(d.stats)
		check(t, err)
		sectors, err := strconv.ParseInt(strings.Fields(string(stats))[writeSectorsField], 10, 64)
		check(t, err)
		bytes += sectors * sectorSize
	}
	return bytes
}
