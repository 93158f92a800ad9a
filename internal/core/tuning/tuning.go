// Package tuning adjusts the Go runtime. The environment variables GOMEMLIMIT,
// GOMAXPROCS and GOGC take precedence.
package tuning

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
)

// MinMemory is the memory limit of a process with the default caches.
const MinMemory = 384 << 20

// LimitMemory sets the garbage collector's soft limit to at least twice the
// bytes that caches may hold. A lower limit would make it run all the time.
func LimitMemory(cached int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(max(MinMemory, 2*cached))
	}
}

// ForMount adds logical processors. FUSE requests block threads in the kernel,
// and with spare processors a returning thread need not queue for one. This
// halves the CPU time of a delivery on two cores, but costs other daemons 10%.
func ForMount() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(8, 4*runtime.NumCPU()))
	}
}

// ForGateway collects garbage early, so that a request that streams a body
// costs less than 64 MiB. With a small heap, the collector would then run all the time.
// The caller therefore keeps the ballast alive: it counts as heap, but is never touched and takes no memory.
func ForGateway() (ballast []byte) {
	if os.Getenv("GOGC") != "" {
		return nil
	}
	debug.SetGCPercent(25)
	ballast = make([]byte, 96<<20)
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64-int64(len(ballast)) {
		debug.SetMemoryLimit(limit + int64(len(ballast)))
	}
	return ballast
}

// ForMonitor removes the memory limit. A monitor's memory grows with its connections, and
// with a few hundred OSDs the garbage collector would run all the time.
func ForMonitor() {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(math.MaxInt64)
	}
}
