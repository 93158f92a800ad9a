package harness

import (
	"fmt"
	"os"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Usage returns the CPU time of the processes that now run in the namespace, and the number of
// packets that its interfaces have sent.
func (ns *Namespace) Usage() (cpu time.Duration, packets uint64) {
	ns.t.Helper()
	check := func(err error) {
		if err != nil {
			ns.t.Fatalf("read the usage of a network namespace: %v", err)
		}
	}
	id, err := os.Readlink(ns.path())
	check(err)
	procs, err := procfs.AllProcs()
	check(err)
	for _, p := range procs {
		if other, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", p.PID)); err != nil || other != id {
			continue
		}
		var used unix.Timespec
		if unix.ClockGettime(int32(^p.PID<<3|2), &used) == nil { // as clock_getcpuclockid(3); the process may have ended
			cpu += time.Duration(used.Nano())
		}
		if p.PID == ns.pid {
			devices, err := p.NetDev()
			check(err)
			packets = devices.Total().TxPackets
		}
	}
	return cpu, packets
}
