//go:build scale

package disks

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"pillarbox/test/harness"
	"pillarbox/test/internal/sandbox"
)

var (
	rowNames = flag.String("rows", "", "comma-separated rows; all if empty")
	sizes    = flag.String("messages", "100000,1000000", "comma-separated sizes of the aged stores")
	minBody  = flag.Int("body", 1000, "least size of a body, up to 131072; the largest has twice as much")
	keep     = flag.String("keep", "", "absolute path of a directory that keeps the aged stores between runs")
	fillOnly = flag.Bool("fill-only", false, "create the aged stores and measure nothing")
	limit    = flag.Duration("limit", time.Minute, "time limit of a scrub, recovery, catch-up or erasure")
	sample   = flag.Duration("sample", 8*time.Second, "length of a measurement of deliveries")
	jobs     = flag.Int64("jobs", 3, "rows to run side by side")

	childName = flag.String("child", "", "internal: the job of this process")
	childSize = flag.Int("child-size", 0, "internal: the size for -child")
)

var hardDisk = Timing{Seek: 6 * time.Millisecond, Flush: 4 * time.Millisecond, Rate: 150e6}

// job measures a row or creates an aged store. It runs once per size, in its own sandbox.
type job struct {
	name  string
	run   func(t *testing.T, size int)
	osds  []int // the sizes, if the job uses no aged store
	needs int   // how many of fills must run first
	alone bool  // it needs the CPUs
}

var fills = []job{
	{name: "fill", run: fillNode},
	{name: "replicate", run: fillCluster},
}

var rows = []job{
	{name: "start", run: benchStart, needs: 1},
	{name: "scrub", run: benchScrub, needs: 1},
	{name: "scrub-mail", run: benchScrubWithMail, needs: 1},
	{name: "erasure", run: benchErasure, needs: 1},
	{name: "recovery-mail", run: benchRecoveryWithMail, needs: 1},
	{name: "catch-up", run: benchCatchUp, needs: 2},
	{name: "leaders", run: benchLeaders, needs: 2},
	{name: "striping", run: benchStriping, osds: []int{3, 12}},
	{name: "recovery", run: benchRecovery, needs: 1, alone: true},
	{name: "deliveries", run: benchDeliveries, osds: []int{3, 9}, alone: true},
}

func TestMain(m *testing.M) {
	sandbox.Init()
	Init()
	os.Exit(harness.Main(m))
}

func TestBench(t *testing.T) {
	if *childName != "" {
		findJob(t, slices.Concat(fills, rows), *childName).run(t, *childSize)
		return
	}
	if *jobs < 1 || *sample <= 0 {
		t.Fatal("-jobs and -sample must be positive")
	}
	selected, needs := rows, 0
	if *rowNames != "" {
		selected = nil
		for name := range strings.SplitSeq(*rowNames, ",") {
			selected = append(selected, findJob(t, rows, name))
		}
	}
	for _, j := range selected {
		needs = max(needs, j.needs)
	}
	if *keep == "" {
		*keep = t.TempDir()
	}
	t.Setenv(harness.BinaryEnv, harness.Binary(t))
	for _, j := range fills[:needs] {
		if runJobs(t, j); t.Failed() {
			return
		}
	}
	if !*fillOnly {
		runJobs(t, selected...)
	}
}

func findJob(t *testing.T, list []job, name string) job {
	var names []string
	for _, j := range list {
		if j.name == name {
			return j
		}
		names = append(names, j.name)
	}
	t.Fatalf("unknown row %q; choose from %s", name, strings.Join(names, ","))
	return job{}
}

func (j job) sizes(t *testing.T) (list []int) {
	if j.osds != nil {
		return j.osds
	}
	for word := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(word)
		if err != nil || n < 1000 {
			t.Fatalf("-messages: %q is not a number of at least 1000", word)
		}
		list = append(list, n)
	}
	return list
}

func runJobs(t *testing.T, list ...job) {
	self, err := os.Executable()
	check(t, err)
	slots := semaphore.NewWeighted(*jobs)
	var running sync.WaitGroup
	defer running.Wait()
	for _, j := range list {
		weight := int64(1)
		if j.alone {
			weight = *jobs
		}
		for _, size := range j.sizes(t) {
			check(t, slots.Acquire(t.Context(), weight))
			running.Go(func() {
				defer slots.Release(weight)
				if out, err := runChild(t.Context(), self, j.name, size); err != nil {
					t.Errorf("%s %d: %v\n%s", j.name, size, err, out)
				}
			})
		}
	}
}

// runChild passes the results of a job on at once, and returns its test log.
func runChild(ctx context.Context, self, name string, size int) ([]byte, error) {
	cmd := sandbox.Command(ctx, self, "-test.run", "^TestBench$", "-child", name, "-child-size", fmt.Sprint(size), "-body", fmt.Sprint(*minBody),
		"-keep", *keep, "-limit", limit.String(), "-sample", sample.String())
	cmd.Stderr = os.Stdout
	return cmd.Output()
}

// report prints a result of this process's job.
func report(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%-13s %7d  %s\n", *childName, *childSize, fmt.Sprintf(format, args...))
}
