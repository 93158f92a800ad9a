package sim

import (
	"runtime"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// inBubble runs fn in simulated time, and calls stalled if that time stops. Fn must end
// the process, because killed nodes leave goroutines behind.
func inBubble(t *testing.T, fn, stalled func()) {
	var ticks atomic.Int64
	go func() {
		awaitStall(&ticks)
		stalled()
	}()
	// A bubble starts in 2000, but packages measure time from their initialization.
	start := time.Now().Truncate(time.Minute).Add(10 * time.Minute)
	synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(start))
		go func() {
			for range time.Tick(100 * time.Millisecond) {
				ticks.Add(1)
			}
		}()
		fn()
	})
}

// awaitStall returns when ticks has stopped, and the process either is idle or spins.
// It goes by CPU time, because a loaded machine makes real time meaningless.
func awaitStall(ticks *atomic.Int64) {
	const (
		polls    = 5 // of a second each
		idleCPU  = 20 * time.Millisecond
		spinsCPU = time.Minute
	)
	for moved := cpuTime(); ; {
		lastTick, lastCPU := ticks.Load(), cpuTime()
		for range polls {
			time.Sleep(time.Second)
		}
		switch now := cpuTime(); {
		case ticks.Load() != lastTick:
			moved = now
		case now-lastCPU < idleCPU && !starved() || now-moved > spinsCPU:
			return
		}
	}
}

// starved reports whether a goroutine only waits for a CPU or for the kernel.
func starved() bool {
	s := stacks()
	return strings.Contains(s, " [runnable") || strings.Contains(s, " [syscall")
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for a bad argument
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// stacks returns the goroutines that keep simulated time from passing, or else all of them.
func stacks() string {
	buf := make([]byte, 64<<20)
	var out strings.Builder
	for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		state, _, _ := strings.Cut(stack, "\n")
		if strings.Contains(state, "synctest bubble") && !strings.Contains(state, "durable") && !strings.Contains(state, "running") {
			out.WriteString("\n" + stack + "\n")
		}
	}
	if out.Len() == 0 {
		_ = pprof.Lookup("goroutine").WriteTo(&out, 1) // a Builder never fails
	}
	return out.String()
}
