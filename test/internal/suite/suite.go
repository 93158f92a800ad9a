// Package suite builds test binaries and schedules their tests for test/runner.
package suite

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"pillarbox/test/harness"
	"pillarbox/test/internal/sandbox"
)

// Options select tests and say how to run them; see the flags of test/runner.
type Options struct {
	Packages     []string
	Args         []string // for the test binaries
	From         string   // a file that names tests
	Run, Race    string
	Only, Except string
	Bulk         string
	Short        bool
	Resume       bool
	Count, Jobs  int
	Timeout      time.Duration
	Pace         time.Duration
	Built        func() // is called before the first test starts
}

// Status is the outcome of a test.
type Status string

// The outcomes.
const (
	Passed  Status = "ok"
	Failed  Status = "FAIL"
	Skipped Status = "skip"
)

// Result describes one run of a test. CPU includes its child processes.
type Result struct {
	Name      string
	Status    Status
	Note      string // why it failed or was skipped
	Output    string
	Wall, CPU time.Duration
}

// minPace is a few of the ticks in which the kernel counts idle time.
const minPace = 50 * time.Millisecond

// raceEnv turns off the second that the race detector sleeps at every exit.
const raceEnv = "GORACE=atexit_sleep_ms=0"

// Run runs the tests and reports each result from the calling goroutine.
func Run(ctx context.Context, o Options, report func(Result)) (err error) {
	root, err := harness.Root()
	if err != nil {
		return err
	}
	program, err := harness.Build()
	if err != nil {
		return err
	}
	queue, err := build(ctx, o, filepath.Join(root, "bin", "test"))
	if err != nil {
		return err
	}
	if queue = slices.Repeat(queue, max(o.Count, 0)); len(queue) == 0 {
		return errors.New("no test matches")
	}
	o.Built()
	var passed *journal
	if o.Resume {
		if passed, err = resume(ctx, o, root); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, passed.close()) }()
	}
	queue = slices.DeleteFunc(queue, func(t test) bool {
		if passed.has(t.String()) {
			report(Result{Name: t.String(), Status: Passed, Note: ": passed in an earlier run of this commit"})
		}
		return passed.has(t.String())
	})
	tick := time.NewTicker(max(o.Pace, minPace))
	defer tick.Stop()
	var cpu idleMeter
	results, spare := make(chan Result), false
	s := schedule{queue: queue, cpus: runtime.NumCPU(), jobs: max(o.Jobs, 1)}
	for {
		for ctx.Err() == nil {
			t, ok := s.start(spare)
			if !ok {
				break
			}
			spare = false
			go func() { results <- t.run(ctx, o, program) }()
		}
		if s.running == 0 {
			return context.Cause(ctx)
		}
		select {
		case r := <-results:
			s.finish(r.Name)
			spare = r.Wall < 300*time.Millisecond // a trivial test passes its slot on
			if ctx.Err() == nil {
				passed.add(r)
				report(r)
			}
		case <-tick.C:
			spare = cpu.idleCPUs() > 0.3
		}
	}
}

func (t test) run(ctx context.Context, o Options, program string) Result {
	pattern := "^" + t.name + "$"
	if _, sub, ok := strings.Cut(o.Run, "/"); ok {
		pattern += "/" + sub
	}
	cmd := sandbox.Command(ctx, append([]string{
		t.pkg.binary, "-test.v", "-test.paniconexit0", "-test.run=" + pattern,
		fmt.Sprint("-test.short=", t.short), fmt.Sprint("-test.timeout=", o.Timeout),
	}, o.Args...)...)
	cmd.Dir = t.pkg.dir
	cmd.Env = append(cmd.Environ(), harness.BinaryEnv+"="+program, harness.StrictEnv+"=1", raceEnv)
	start := time.Now()
	out, err := cmd.CombinedOutput()
	r := Result{Name: t.String(), Status: Failed, Output: string(out), Wall: time.Since(start)}
	if st := cmd.ProcessState; st != nil {
		r.CPU = st.UserTime() + st.SystemTime()
	}
	log, _, skipped := strings.Cut(r.Output, "\n--- SKIP: "+t.name+" ")
	switch {
	case err != nil:
		r.Note = ": " + err.Error()
	case skipped && t.required:
		r.Note = ": the test was skipped, although -from names it"
	case skipped:
		r.Status, r.Note = Skipped, ": "+strings.TrimSpace(log[strings.LastIndex(log, "\n")+1:])
	case strings.Contains(r.Output, "--- PASS: "+t.name+" "):
		r.Status = Passed
	default:
		r.Note = ": the test did not run"
	}
	return r
}

type idleMeter struct {
	at   time.Time
	idle float64 // CPU seconds since boot
}

// idleCPUs is the mean number of idle CPUs since the last call, or 0 if unknown.
// Programs under nice yield to the tests, so their time counts as idle.
func (m *idleMeter) idleCPUs() float64 {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0
	}
	st, err := fs.Stat()
	if err != nil {
		return 0
	}
	last := *m
	*m = idleMeter{time.Now(), st.CPUTotal.Idle + st.CPUTotal.Nice}
	return (m.idle - last.idle) / m.at.Sub(last.at).Seconds()
}
