package program

import (
	"slices"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Process is a running program.
type Process struct {
	procfs.Proc
	Parent  int
	Started time.Time // up to 10 ms too late
}

// Processes lists the processes with some names, without those that have ended.
func Processes(names ...string) (found []Process, _ error) {
	const tick = 10 * time.Millisecond
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	var uptime unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime); err != nil {
		return nil, err
	}
	boot := time.Now().Add(-time.Duration(uptime.Nano())) // /proc/stat has only its second
	for _, p := range all {
		stat, ended := p.Stat()
		if ended == nil && stat.State != "Z" && slices.Contains(names, stat.Comm) {
			found = append(found, Process{p, stat.PPID, boot.Add(time.Duration(stat.Starttime+1) * tick)})
		}
	}
	return found, nil
}
