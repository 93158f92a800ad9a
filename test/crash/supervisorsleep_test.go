package crash

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/prometheus/procfs"
)

// A FUSE device in an epoll set would wake its process for every request of the mount.
func TestSupervisorDoesNotPollDevice(t *testing.T) {
	bothModes(t, "", func(t *testing.T, s *service) {
		worker, err := procfs.NewProc(s.WorkerPid())
		check(t, err)
		stat, err := worker.Stat()
		check(t, err)
		infos, err := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", stat.PPID))
		check(t, err)
		polled := 0
		for _, path := range infos {
			info, _ := os.ReadFile(path) // the descriptor may have been closed
			for _, fd := range regexp.MustCompile(`tfd: *(\d+)`).FindAllSubmatch(info, -1) {
				polled++
				if file, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", stat.PPID, fd[1])); file == "/dev/fuse" {
					t.Error("the supervisor polls the FUSE device")
				}
			}
		}
		if polled == 0 {
			t.Error("found no epoll set")
		}
		s.finish()
	})
}
