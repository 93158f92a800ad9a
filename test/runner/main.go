// Runner runs Go tests concurrently, each in its own process and sandbox.
//
//	go run ./test/runner [flags] PACKAGE... [-- TEST FLAGS]
//
// Most tests here spend their time waiting for daemons, but t.Parallel cannot
// overlap them: a fork closes the FUSE files of every test in the process, and
// blocks if one of those mounts is frozen.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/internal/sandbox"
	"pillarbox/test/internal/suite"
)

func main() {
	sandbox.Init()
	var o suite.Options
	flag.StringVar(&o.Run, "run", "", "run the tests that match this `regexp`, as in go test")
	flag.StringVar(&o.Only, "only", "", "run the tests whose import path, a space and name match this `regexp`")
	flag.StringVar(&o.Except, "except", "", "leave out the tests that -only would select with this `regexp`")
	flag.StringVar(&o.From, "from", "", "run the tests that this `file` names, and no others of their packages")
	flag.StringVar(&o.Race, "race", "", "use the race detector for import paths that match this `regexp`")
	flag.StringVar(&o.Bulk, "bulk", "", "use the race detector only at the short size for tests that match this `regexp`")
	flag.BoolVar(&o.Resume, "resume", false, "record the tests that pass, and leave them out when this commit is tested again")
	flag.BoolVar(&o.Short, "short", false, "leave out long tests")
	flag.IntVar(&o.Count, "count", 1, "run each test this many times")
	flag.IntVar(&o.Jobs, "j", 4*runtime.NumCPU(), "most tests to run at once")
	flag.DurationVar(&o.Timeout, "timeout", 15*time.Minute, "time limit for each test; 0 for none")
	flag.DurationVar(&o.Pace, "pace", 500*time.Millisecond, "start one more test after each such `interval` with idle CPU time")
	verbose := flag.Bool("v", false, "also print the output of tests that pass")
	flag.Parse()
	o.Packages = flag.Args()
	if i := slices.Index(o.Packages, "--"); i >= 0 {
		o.Packages, o.Args = o.Packages[:i], o.Packages[i+1:]
	}

	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGINT, unix.SIGTERM, unix.SIGHUP)
	start, names := time.Now(), map[suite.Status][]string{}
	o.Built = func() { fmt.Println("built the tests in", time.Since(start).Round(time.Second)) }
	err := suite.Run(ctx, o, func(r suite.Result) {
		names[r.Status] = append(names[r.Status], r.Name+r.Excerpt())
		if *verbose || r.Status == suite.Failed {
			fmt.Print(r.Output)
		}
		fmt.Printf("%-4s %6.1fs %6.1fs CPU  %s%s\n", r.Status, r.Wall.Seconds(), r.CPU.Seconds(), r.Name, r.Note)
	})
	stop()
	for _, name := range names[suite.Failed] {
		fmt.Println("FAILED:", name)
	}
	fmt.Printf("finished in %v\n%d passed, %d failed, %d skipped\n", time.Since(start).Round(time.Second),
		len(names[suite.Passed]), len(names[suite.Failed]), len(names[suite.Skipped]))
	if err != nil {
		fmt.Fprintln(os.Stderr, "runner:", err)
	}
	if err != nil || len(names[suite.Failed]) > 0 {
		os.Exit(1)
	}
}
