package crash

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// A killed worker can still take a request from the kernel. If that copy fails, the write gets
// EIO, and Postfix bounces the message.
func TestWriteThatAKilledWorkerReads(t *testing.T) {
	s := startService(t, fmt.Sprintf("data = %q\ns3 = \"off\"", t.TempDir()+"/data"))
	data := make([]byte, 1<<20)
	for round := range 3 {
		f, pid := open(t, fmt.Sprint(s.account, "/file", round), ""), s.WorkerPid()
		fd := int(f.Fd())
		_, err := unix.Pwrite(fd, data[:1], 0) // the next write needs no other request
		check(t, err)
		var killed error
		aheadOf(t, pid, func() {
			killed = unix.Kill(pid, unix.SIGKILL)
			_, err = unix.Pwrite(fd, data, 0)
		})
		if check(t, killed); !temporary(err) && (canResend() || !errors.Is(err, unix.ECONNABORTED)) {
			t.Errorf("round %d: the write returns %v, want a temporary error", round, err)
		}
		_ = f.Close() // it fails after the crash
		harness.Eventually(t, "the mount serves again", func() bool { return harness.Mounted(s.mount) })
	}
	s.finish()
}

// aheadOf calls fn on the only CPU of a process, which runs only when fn blocks.
func aheadOf(t *testing.T, pid int, fn func()) {
	var allowed, one unix.CPUSet
	check(t, unix.SchedGetaffinity(pid, &allowed))
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	check(t, err)
	for _, thread := range threads {
		tid, err := strconv.Atoi(thread.Name())
		check(t, err)
		_ = unix.SchedSetaffinity(tid, &one) // the thread may have exited
		_ = unix.SchedSetAttr(tid, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0)
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		err := unix.SchedSetaffinity(0, &one)
		if err == nil {
			fn()
		}
		done <- err
	}()
	check(t, <-done)
}
