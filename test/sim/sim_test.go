package sim

import (
	"bytes"
	_ "embed" // for rarePaths and adminSteps
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
)

var (
	firstSeed = flag.String("seed", "", "the first seed, or 'random'; without it, the fixed seeds run")
	seedCount = flag.Int("seeds", 1, "how many seeds to run")
	seedStep  = flag.Uint64("step", 1, "the distance between the seeds")
	repeats   = flag.Int("repeat", 1, "how often to run each seed")
	jobs      = flag.Int("jobs", runtime.NumCPU(), "how many seeds run at a time")
	traces    = flag.String("traces", "", "a directory for the whole trace of each failed run")
	program   = flag.String("program", "", "a simulator that is already built")
)

// fixedSeeds run in 'make test-features'.
var fixedSeeds = []uint64{
	1, 2, 3, 4, 5, 6,
	11, 22, // two hosts on one UID list
	13,    // only short stalls
	23,    // backups during an outage lack mail that has moved into the bucket
	21,    // an erasure
	46,    // a drill
	29,    // a cluster goes back, and its mounts delete
	87,    // the clone of a cluster, with the same options
	145,   // the clone of a cluster ships to a second pool
	116,   // a single node goes back, and runs without log shipping
	174,   // the clone of an idle single node
	232,   // likewise, with a second pool
	138,   // a new shipper meets groups that were given up
	84,    // a former member of a group survives beside a current one
	112,   // an OSD's data device goes back
	308,   // a site with a standby goes back
	1092,  // a returned disk has a shorter log than the survivor that is rescued with it
	3171,  // a returned disk lacks the root's group
	5278,  // a group other than the root's loses held mail that a backup has
	5467,  // an OSD's database device goes back, and its peer is stale
	5495,  // only the root's group goes back, under a hold and with a standby
	70091, // a group changes its disk on both servers, so only the witness remains
	83314, // a standby follows a forced group, which must gain members
}

// rarePaths lists the paths that the fixed seeds must reach, one on each line.
//
//go:embed testdata/rare-paths
var rarePaths string

// adminSteps lists what the admin must meet in the fixed seeds.
//
//go:embed testdata/admin-steps
var adminSteps string

// fencingSteps lists what Dovecot must meet in the fixed seeds.
const fencingSteps = "a session is killed\na barred process is refused\n"

// result is what the simulator writes to result.json.
type result struct {
	Failure string
	Counts  map[string]int

	cpu time.Duration
}

// TestSchedules runs each seed in a process of its own.
func TestSchedules(t *testing.T) {
	list := slices.Repeat(seeds(t), *repeats)
	if *program == "" {
		*program = build(t)
	}
	var (
		mu      sync.Mutex
		summary = summary{total: map[string]int{}, reached: map[string]int{}, began: time.Now()}
		running errgroup.Group
	)
	running.SetLimit(*jobs)
	for _, seed := range list {
		running.Go(func() error {
			r, err := runSeed(t, seed)
			mu.Lock()
			defer mu.Unlock()
			summary.add(r)
			if r.Failure != "" {
				t.Errorf("seed %d failed; repeat it with 'make sim SEED=%[1]d':\n%s", seed, r.Failure)
			}
			return err
		})
	}
	if err := running.Wait(); err != nil {
		t.Error(err)
	}
	for prefix, required := range map[string]string{"rare path: ": rarePaths, "admin: ": adminSteps, "fencing: ": fencingSteps} {
		for line := range strings.Lines(required) {
			if what := prefix + strings.TrimSpace(line); *firstSeed == "" && summary.reached[what] == 0 {
				t.Errorf("no fixed seed reaches this any more: %s", what)
			}
		}
	}
	t.Log(summary.String())
}

// build compiles the simulator, whose build tag changes the product's locks and checks.
func build(t *testing.T) string {
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(root, "bin", "test", "simulator")
	out, err := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-w", "-tags=sim", "-o", path, "pillarbox/internal/sim").CombinedOutput()
	if err != nil {
		t.Fatalf("build the simulator: %v\n%s", err, out)
	}
	return path
}

func seeds(t *testing.T) (list []uint64) {
	if *firstSeed == "" {
		return fixedSeeds
	}
	first, err := strconv.ParseUint(*firstSeed, 10, 64)
	if *firstSeed == "random" {
		first, err = uint64(time.Now().UnixMicro()), nil
	}
	if err != nil || *seedCount < 1 {
		t.Fatalf("-seed %q -seeds %d: give a number or 'random', and a positive count", *firstSeed, *seedCount)
	}
	for i := range uint64(*seedCount) {
		list = append(list, first+i*(*seedStep))
	}
	return list
}

// runSeed starts a child on one CPU, which makes its schedule more repeatable. The other
// settings save CPU time.
func runSeed(t *testing.T, seed uint64) (r result, _ error) {
	dir, err := os.MkdirTemp("/dev/shm", "pillarbox-sim-")
	if err != nil {
		return r, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	cmd := exec.CommandContext(t.Context(), *program, "-dir="+dir, fmt.Sprint("-seed=", seed))
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400", "GODEBUG=tlsmlkem=0", "TMPDIR="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, ended := cmd.CombinedOutput()
	if b, err := os.ReadFile(filepath.Join(dir, "result.json")); err != nil || json.Unmarshal(b, &r) != nil {
		r.Failure = fmt.Sprintf("the process ended without a result: %v\n%s", ended, out)
	}
	if st := cmd.ProcessState; st != nil {
		r.cpu = st.UserTime() + st.SystemTime()
	}
	if r.Failure == "" || *traces == "" {
		return r, nil
	}
	trace, err := os.ReadFile(filepath.Join(dir, "trace"))
	if err != nil {
		return r, err
	}
	return r, os.WriteFile(filepath.Join(*traces, fmt.Sprint(seed, ".trace")), append(trace, r.Failure...), 0o644)
}

// summary adds up the counts of many runs.
type summary struct {
	began          time.Time
	cpu            time.Duration
	runs, failed   int
	total, reached map[string]int
}

func (s *summary) add(r result) {
	s.cpu += r.cpu
	if s.runs++; r.Failure != "" {
		s.failed++
	}
	for what, n := range r.Counts {
		s.total[what] += n
		s.reached[what] += min(n, 1)
	}
}

func (s *summary) String() string {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%d runs, %d failed, %.0f per hour, %.1f CPU seconds each\n%8s %6s\n", s.runs, s.failed, float64(s.runs)/time.Since(s.began).Hours(), s.cpu.Seconds()/float64(s.runs), "times", "runs")
	for _, what := range slices.Sorted(maps.Keys(s.total)) {
		fmt.Fprintf(&b, "%8d %6d  %s\n", s.total[what], s.reached[what], what)
	}
	return b.String()
}
