//go:build scale

package scale

import (
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// usage is what processes have consumed since they started.
type usage struct {
	cpu      time.Duration
	received int64 // bytes, on the TCP connections that are open now
	dirtied  int64 // bytes of page cache; the device may write far less
}

func (u usage) minus(v usage) usage {
	return usage{u.cpu - v.cpu, u.received - v.received, u.dirtied - v.dirtied}
}

var bytesReceived = regexp.MustCompile(`\bbytes_received:(\d+)`)

func usageOf(t *testing.T, procs ...*harness.Process) (u usage) {
	u.cpu, u.dirtied = cpuOf(t, procs...), dirtiedBy(t, procs...)
	sockets, err := exec.Command("ss", "--tcp", "--info", "--processes", "--numeric", "--oneline").Output()
	check(t, err)
	for _, p := range procs {
		for line := range strings.Lines(string(sockets)) {
			if m := bytesReceived.FindStringSubmatch(line); m != nil && strings.Contains(line, fmt.Sprintf(",pid=%d,", p.WorkerPid())) {
				n, err := strconv.ParseInt(m[1], 10, 64)
				check(t, err)
				u.received += n
			}
		}
	}
	return u
}

func dirtiedBy(t *testing.T, procs ...*harness.Process) (bytes int64) {
	for _, p := range procs {
		io, err := proc(t, p).IO()
		check(t, err)
		bytes += int64(io.WriteBytes)
	}
	return bytes
}

// cpuOf reads the CPU clocks of processes, which are finer than the ticks in /proc.
func cpuOf(t *testing.T, procs ...*harness.Process) (cpu time.Duration) {
	for _, p := range procs {
		var ts unix.Timespec
		check(t, unix.ClockGettime(int32(^p.WorkerPid()<<3|2), &ts)) // as clock_getcpuclockid(3)
		cpu += time.Duration(ts.Nano())
	}
	return cpu
}

// memoryOf returns the mean anonymous and file-backed resident bytes of processes.
func memoryOf(t *testing.T, procs ...*harness.Process) (anonymous, mapped float64) {
	for _, p := range procs {
		s, err := proc(t, p).NewStatus()
		check(t, err)
		anonymous += float64(s.RssAnon) / float64(len(procs))
		mapped += float64(s.RssFile) / float64(len(procs))
	}
	return anonymous, mapped
}

func proc(t *testing.T, p *harness.Process) procfs.Proc {
	found, err := procfs.NewProc(p.WorkerPid())
	check(t, err)
	return found
}
