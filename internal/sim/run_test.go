//go:build sim || lint

package sim

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"runtime/pprof"
	"testing"
)

var (
	seed = flag.Uint64("seed", 1, "the schedule")
	dir  = flag.String("dir", "", "an empty directory for the cluster, the trace and the result")
)

// TestRun is the process that test/sim starts for each seed. It is a test because package synctest needs one.
func TestRun(t *testing.T) {
	if *dir == "" {
		t.Fatal("-dir is missing; use 'make sim'")
	}
	trace, err := os.Create(filepath.Join(*dir, "trace"))
	if err != nil {
		t.Fatal(err)
	}
	Run(t, Options{Seed: *seed, Dir: *dir, Trace: trace, Exit: func(r Result) {
		pprof.StopCPUProfile() // of -test.cpuprofile
		b, err := json.Marshal(r)
		if err == nil {
			err = os.WriteFile(filepath.Join(*dir, "result.json"), b, 0o600)
		}
		if err != nil {
			panic(err)
		}
		os.Exit(0)
	}})
}
