package boot

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// checkIOFlusher compares the state of each thread of a process with want.
func checkIOFlusher(t *testing.T, pid int, want bool) {
	t.Helper()
	const noIO = 0x80000 // PF_MEMALLOC_NOIO
	threads, err := procfs.AllThreads(pid)
	check(t, err)
	for _, thread := range threads {
		stat, err := thread.Stat()
		if errors.Is(err, os.ErrNotExist) {
			continue // it has exited
		}
		check(t, err)
		if got := stat.Flags&noIO != 0; got != want || thread.PID == pid && stat.Comm != "pillarbox" {
			t.Errorf("thread %d of %s (pid %d): IO_FLUSHER is %v, want %v", thread.PID, stat.Comm, pid, got, want)
		}
	}
}

// The worker and the OSDs are I/O flushers exactly if this host lets root be one.
func TestIOFlusher(t *testing.T) {
	permitted := unix.Prctl(unix.PR_GET_IO_FLUSHER, 0, 0, 0, 0) == nil
	t.Log("PR_SET_IO_FLUSHER is permitted:", permitted)
	c := harness.StartCluster(t)
	conf := t.TempDir()
	c.Join("mx", conf)
	n := harness.Start(t, harness.Options{Conf: conf, Args: []string{"--debug"}})
	checkIOFlusher(t, c.OSDs[0].Pid(), permitted)
	checkIOFlusher(t, n.Process().WorkerPid(), permitted)
	harness.Run(t, "reload", n.Mount)
	checkIOFlusher(t, n.Process().WorkerPid(), permitted)
	if logged := strings.Contains(n.Log(), "without PR_SET_IO_FLUSHER"); logged == permitted {
		t.Errorf("permitted: %v, but the log is:\n%s", permitted, n.Log())
	}
}
