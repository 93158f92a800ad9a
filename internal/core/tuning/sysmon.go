package tuning

import (
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// sysmonSlack is how late the kernel may wake the Go runtime's monitor thread (runtime.sysmon).
const sysmonSlack = time.Millisecond

// CalmSysmon raises the timer slack of that thread. It polls every 20 µs whenever the process
// leaves its idle state, which cost a quarter of a cluster's CPU time. Threads that it
// creates inherit the slack. Without CAP_SYS_NICE the call has no effect.
func CalmSysmon() {
	tasks, err := os.Open("/proc/self/task")
	if err != nil {
		return
	}
	defer func() { _ = tasks.Close() }() // it was only read
	ids, err := tasks.Readdirnames(2)    // in creation order: the main thread, then sysmon
	if err != nil || len(ids) < 2 {
		return
	}
	// A failure only costs CPU time.
	_ = os.WriteFile(filepath.Join("/proc", ids[1], "timerslack_ns"), strconv.AppendInt(nil, int64(sysmonSlack), 10), 0)
}
