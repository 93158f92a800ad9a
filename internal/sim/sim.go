// Package sim runs a whole cluster in one process and in simulated time, injects faults,
// and checks every result against a model. A seed draws the configuration, the workload
// and the faults. See docs/design/simulator.md.
package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/simhook"
	"pillarbox/internal/sim/simnet"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/pool/poolconf"
)

const (
	faultTime = 45 * time.Second // of the phase with faults
	patience  = 5 * time.Minute  // for each condition that a healed cluster must reach
	runLimit  = 30 * time.Minute

	adminEvery = 7 // seeds that are a multiple of it have permanent failures
)

// Options configure Run.
type Options struct {
	Seed  uint64
	Dir   string    // an empty directory, best on tmpfs
	Trace io.Writer // receives every event as it happens; may be nil

	// Exit ends the process. Failure is empty if the run has passed.
	Exit func(Result)
}

// Result is the outcome of one run.
type Result struct {
	Failure string         // with the configuration and a short trace
	Counts  map[string]int // of operations, faults and rare paths
}

// simulation is one run.
type simulation struct {
	opt   Options
	cfg   config
	ctx   context.Context
	trace *trace
	net   *simnet.Network
	model *model
	uids  uidModel

	first       *objstore.Map
	monitor     *mon.Monitor
	stopMonitor func()
	osds        []*osdNode
	hosts       []*host
	backups     backups
	pools       poolconf.Files // that hold bodies
	activity    chan activity  // offered by each operation as it starts

	diskFilled    atomic.Bool // a disk has been full, so NoSpace is explained
	administering sync.Mutex  // held by a command that depends on the current map
	exiting       sync.Mutex  // never unlocked
}

// Run simulates one schedule, and then calls Options.Exit. A process can run only one,
// because libraries keep channels of the first run in global variables.
func Run(t *testing.T, opt Options) {
	simhook.Prepare()
	cryptotest.SetGlobalRandom(t, opt.Seed) // for Raft's election timeouts
	s := &simulation{
		opt: opt, cfg: drawConfig(opt.Seed), ctx: context.Background(),
		trace: &trace{live: opt.Trace, counts: map[string]int{}},
	}
	inBubble(t, s.run, func() {
		s.hang("simulated time has stopped; a mutex that is held while time passes must come from package simsync")
	})
}

func (s *simulation) run() {
	s.trace.start = time.Now()
	time.AfterFunc(runLimit, func() { s.hang(fmt.Sprint("the run has not ended after ", runLimit)) })
	s.net = simnet.New(stream(s.opt.Seed, "network"), s.cfg.Latency)
	s.model = newModel(s.fail)
	s.activity = make(chan activity)

	s.phase("start")
	s.startCluster()
	s.createAccounts()
	switch {
	case s.cfg.Clone.Way != "":
		s.runClones()
	case s.cfg.Bucket:
		s.runBucketAdmin()
	case s.opt.Seed%adminEvery == 0:
		s.runAdmin()
	case s.cfg.UIDList:
		s.runUIDList()
	default:
		s.runFaults()
	}
	s.phase("passed")
	s.exit("")
}

// runFaults is a run whose faults all heal.
func (s *simulation) runFaults() {
	s.startHosts()
	finishStandby, finishShipping := s.startStandby(), s.startShipping()
	finishConversion := s.startConversion()
	s.phase("inject faults")
	if s.cfg.StallsOnly {
		s.injectStalls()
	} else {
		s.injectFaults()
	}
	s.phase("all faults are healed")
	finishConversion()
	finishStandby()
	s.checkBackup()
	finishShipping()
	s.checkProgress()
	s.phase("the hosts have stopped")
	s.checkContents()
	s.checkReplicas()
	s.checkLastWrite()
	s.phase("delete everything")
	s.checkSpaceReturns()
}

func (s *simulation) phase(name string) { s.trace.add(faultEvent, "== %s", name) }

func (s *simulation) path(names ...string) string {
	return filepath.Join(append([]string{s.opt.Dir}, names...)...)
}

// fail ends the run. Subject selects the operations that the trace shows.
func (s *simulation) fail(subject, format string, args ...any) {
	s.exit(s.describe(subject, fmt.Sprintf(format, args...)))
}

// hang ends the run with the stacks of all goroutines.
func (s *simulation) hang(reason string) {
	s.exit(s.describe("", reason) + stacks())
}

func (s *simulation) describe(subject, reason string) string {
	return fmt.Sprintf("%s\nconfiguration: %+v\n%s", strings.ReplaceAll(reason, "\n", "; "), s.cfg, s.trace.excerpt(subject))
}

func (s *simulation) exit(failure string) {
	s.exiting.Lock()
	counts := s.trace.counted()
	for path, n := range rare.Counts() {
		counts["rare path: "+path.String()] = int(n)
	}
	s.opt.Exit(Result{Failure: failure, Counts: counts})
}

// must ends the run if a step fails that no fault can affect.
func (s *simulation) must(what string, err error) {
	if err != nil {
		s.fail("", "%s: %v", what, err)
	}
}

// await retries until try succeeds, and ends the run if that takes too long.
func (s *simulation) await(what string, every time.Duration, try func() error) {
	for end := time.Now().Add(patience); ; time.Sleep(every) {
		err := try()
		if err == nil {
			return
		}
		s.trace.add(opEvent, "%s: %v", what, err)
		if time.Now().After(end) {
			s.hang(fmt.Sprintf("%s: still failing after %v: %v", what, patience, err))
		}
	}
}

// throughJSON copies a value as a process passes it to its successor.
func throughJSON[T any](v *T) (*T, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	out := new(T)
	return out, json.Unmarshal(b, out)
}

func (s *simulation) mkdir(names ...string) string {
	dir := s.path(names...)
	s.must("create a directory", os.MkdirAll(dir, 0o700))
	return dir
}
