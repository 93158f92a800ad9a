package crash

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// wantAborted waits for the exit code after which systemd starts the mount again.
func (s *service) wantAborted() {
	s.t.Helper()
	if err := s.Wait(); s.Cmd.ProcessState.ExitCode() != 1 || !strings.Contains(s.Log(), "was aborted; mount the store again") {
		s.t.Errorf("the aborted mount ended with %v", err)
	}
}

func startNodeIn(t *testing.T, dir string) *service {
	return startService(t, "s3 = \"off\"\ndata = "+strconv.Quote(dir+"/data"))
}

func TestAbortedMountExitsWithFailure(t *testing.T) {
	s := startNodeIn(t, t.TempDir())
	open(t, s.account+"/busy", "")
	if err := unix.Unmount(s.mount, unix.MNT_FORCE); err != unix.EBUSY {
		t.Fatalf("forced unmount of a busy mount: %v", err)
	}
	s.wantAborted()
}

// TestWorkerKilledOnStalledDisk checks that the mount outlasts a worker that is slow to exit.
func TestWorkerKilledOnStalledDisk(t *testing.T) {
	disk := t.TempDir()
	shell := func(script string) {
		t.Helper()
		if out, err := exec.Command("sh", "-ec", script, "sh", disk).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	shell(`truncate -s 2G "$1.img"; mkfs.ext4 -q -J size=4 "$1.img"; mount -o loop "$1.img" "$1"`)
	t.Cleanup(func() { check(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	s := startNodeIn(t, disk)
	check(t, writeFile(s.account+"/before", []byte("before"), true))
	worker := s.WorkerPid()

	func() {
		shell(`fsfreeze --freeze "$1"`)
		defer shell(`fsfreeze --unfreeze "$1"`)
		harness.Daemon(t, exec.Command("dd", "if=/dev/zero", "count=1", "conv=fsync", "of="+s.account+"/during"))
		s.Await("the worker waits for its disk", func() bool {
			threads, _ := filepath.Glob("/proc/" + strconv.Itoa(worker) + "/task/*/stat")
			return slices.ContainsFunc(threads, func(path string) bool {
				stat, _ := os.ReadFile(path)
				return strings.Contains(string(stat), ") D ")
			})
		})
		check(t, unix.Kill(worker, unix.SIGKILL))
		<-harness.After(4 * time.Second) // the supervisor acts after two
	}()

	s.Await("the mount serves again", func() bool { return writeFile(s.account+"/after", nil, true) == nil })
	wantFile(t, s.account+"/before", "before")
}
