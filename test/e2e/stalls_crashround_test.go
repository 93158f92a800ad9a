package e2e

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/test/harness"
)

// crashCheck runs rounds of work on a site, and kills a process of a mount in each.
type crashCheck struct {
	*stallReport
	g       *grownSite
	seed    uint64
	hosts   []*crashHost
	ledger  *siteLedger
	writer  *caller
	logRead logPositions
	dboxLog dboxLog

	singleNode bool

	busy, quiet *crashGroup       // nil until the next round creates them
	written     map[string]string // how the files of callsUser must begin, by name
}

func newCrashCheck(g *grownSite) *crashCheck {
	defer g.t.Cleanup(g.killAll) // runs first, so that no client waits for a broken store
	c := &crashCheck{g: g, seed: harness.Seed(g.t), ledger: newSiteLedger(), writer: startCaller(g.t), logRead: logPositions{}, written: map[string]string{}}
	c.stallReport = newStallReport(g, c.seed)
	for _, s := range g.mailHosts() {
		if s != nil {
			c.hosts = append(c.hosts, newCrashHost(g, s))
		}
	}
	g.addAccount(callsUser)
	makeMaildir(c.t, g.addAccount(virtualUser)+"/Maildir")
	return c
}

func (c *crashCheck) run(crashes int) {
	if crashes < 1 || *firstCrash < 1 {
		c.t.Fatal("-crashes and -first-crash must be positive")
	}
	var r *crashRound
	for i := range crashes {
		r = c.runRound(planCrash(c.seed, *firstCrash+i, len(c.hosts)))
	}
	r.checkAfterRemount()
}

// crashRound is the work around one crash.
type crashRound struct {
	*crashCheck
	*roundWork
	plan            crashPlan
	crashing, other *crashHost     // the same on one machine
	recovered       sync.WaitGroup // each worker has succeeded after the crash

	killing         atomic.Bool   // set before the signal
	killed          chan struct{} // closed after the signal
	crashed         period
	oldProcesses    []int // of Dovecot, at the crash
	serving, gaveUp atomic.Bool
	mdboxRebuilds   []accountEvent // their starts
	broken          bool           // the round has found a violation
}

func (c *crashCheck) runRound(p crashPlan) *crashRound {
	work, cancel := newRoundWork(c.g, c.seed, p.number, p)
	defer cancel()
	r := &crashRound{
		crashCheck: c, roundWork: work, plan: p, crashing: c.hosts[p.host], other: c.hosts[len(c.hosts)-1-p.host], killed: make(chan struct{}),
	}
	c.journal.Print(p)
	if c.busy == nil {
		c.busy, c.quiet = r.newGroup("busy"), r.newGroup("quiet")
	}
	r.start(r.useQuietAccounts)
	r.await(&r.workers)
	r.startOpenFiles()
	time.Sleep(writeDeadline + 100*time.Millisecond - p.lead) // all earlier changes must survive the crash
	if c.g.load != nil {
		c.g.load.start()
	}
	r.startBusyAccounts()
	r.startQuietAccounts()
	r.persist(200*time.Millisecond, 1, r.sendToPostfix)
	time.Sleep(p.lead)
	r.crash()
	r.serving.Store(true)
	r.await(&r.recovered)
	cancel()
	r.await(&r.workers)
	r.journal.Printf("the work has ended %v after the crash", time.Since(r.crashed.began).Round(time.Millisecond))
	r.awaitQueues()
	r.checkLogs()
	r.giveVerdicts()
	r.checkFiles(r.other)
	r.checkMail()
	r.checkLogs()
	if r.broken { // damaged accounts would fail every later round
		r.disconnect()
		c.busy, c.quiet = nil, nil
	}
	return r
}

// persist starts a worker that repeats a step until the round stops. The round lasts until
// so many steps have begun after the crash, and succeeded.
func (r *crashRound) persist(pause time.Duration, successes int, step func(*rand.Rand) bool) {
	r.recovered.Add(successes)
	r.repeat(0, pause, func(random *rand.Rand, _ int) {
		if late := wait.Closed(r.killed); (step(random) || r.gaveUp.Load()) && late && successes > 0 {
			successes--
			r.recovered.Done()
		}
	})
}

// retry repeats an action until it succeeds. It gives up if an account does not recover although the mount serves.
func (r *crashRound) retry(what string, action func() bool) bool {
	const mostFailures = 20
	for failures := 0; ; {
		late := r.serving.Load()
		if action() {
			return true
		}
		if late {
			failures++
		}
		if failures == mostFailures && !r.gaveUp.Swap(true) {
			r.judge(func() { r.violated(failedCall, "%s has failed %d times since the mount serves again", what, failures) })
		}
		if r.gaveUp.Load() || wait.Sleep(r.g.ctx, 500*time.Millisecond) != nil {
			return false
		}
	}
}

func (r *crashRound) awaitQueues() {
	r.crashing.virtual.delivered(r.t)
	if r.g.load != nil {
		r.g.load.stop()
		for _, h := range r.hosts {
			h.postfix.delivered(r.t)
		}
		r.g.ledger.allowReturns(r.crashed)
	}
	r.ledger.allowReturns(r.crashed)
}

// checkAfterRemount finds losses that the kernel's caches have hidden.
func (r *crashRound) checkAfterRemount() {
	r.disconnect()
	for _, h := range r.hosts {
		r.g.stop("dovecot."+h.name, h.fuse.id)
		r.g.start(h.fuse.id, "dovecot."+h.name)
	}
	r.journal.Print("all hosts have mounted again")
	r.checkFiles(r.crashing)
	for _, a := range r.accounts() {
		r.checkAccount(r.crashing, a)
	}
}

// violated belongs to the goroutine of the test. Workers call it through judge.
func (r *crashRound) violated(v violation, format string, args ...any) {
	r.broken = true
	details := strings.ReplaceAll(fmt.Sprintf(format, args...), r.g.Dir+"/", "")
	r.add(v, fmt.Sprintf("%v at %s: %s", r.plan, r.crashed.began.Format(stallClock), details))
}

// attempt runs a command of a mail program, which may fail only after the test's first crash.
// A session can meet the effects of a crash in a later round.
func (r *crashRound) attempt(h *crashHost, kind, what string, command func() error) (took period, succeeded bool) {
	took.began = time.Now()
	err := command()
	took.ended = time.Now()
	text := fmt.Sprintf("%s %s on %s at %s took %v: error %v", kind, what, h.name, took.began.Format(stallClock), took.ended.Sub(took.began).Round(time.Millisecond), err)
	r.journal.Print(text)
	if r.count(kind, 1); err != nil {
		r.count("errors", 1)
		r.judge(func() {
			if r.plan.number == *firstCrash && took.ended.Before(r.crashed.began) {
				r.violated(failedCall, "before any crash, %s", text)
			}
		})
	}
	return took, err == nil
}

// startOpenFiles writes to files that stay open: once to a small and a large one, and steadily to a third.
func (r *crashRound) startOpenFiles() {
	path := func(name string) string { return r.crashing.home(callsUser) + "/" + name }
	var names []string
	for _, kind := range []string{"small", "large", "steady"} {
		names = append(names, fmt.Sprint(kind, r.plan.number))
	}
	appendTo := func(name string, size int) {
		text := string(r.ledger.newLetter(size).wire())
		took, succeeded := r.attempt(r.crashing, "write", name, func() error {
			result, err := r.writer.call(callRequest{Verb: callAppend, Path: path(name), Text: text})
			if err == nil && result.Errno != 0 {
				err = result.Errno
			}
			return err
		})
		r.judge(func() {
			if succeeded && took.ended.Before(r.crashed.began) && !r.crashed.mayUndo(took) {
				r.written[name] += text
			}
		})
	}
	appendTo(names[0], smallLetter)
	appendTo(names[1], largeLetter)
	appendTo(names[2], 0)
	r.start(func(*rand.Rand) {
		for wait.Sleep(r.stop, 250*time.Millisecond) == nil && !wait.Closed(r.killed) {
			appendTo(names[2], 0)
		}
	})
	r.judge(func() {
		for _, name := range names {
			_, err := r.writer.call(callRequest{Verb: callClose, Path: path(name)}) // close(2) may report the crash
			ok(r.t, "the writing process", err)
		}
	})
}

func (r *crashRound) checkFiles(h *crashHost) {
	for name, want := range r.written {
		result, err := r.writer.call(callRequest{Verb: callRead, Path: h.home(callsUser) + "/" + name})
		if ok(r.t, "the reading process", err); !strings.HasPrefix(result.Text, want) {
			r.violated(lostChange, "the open file %s lacks its first %d bytes: it has %d, with errno %d", name, len(want), len(result.Text), result.Errno)
			delete(r.written, name)
		}
	}
}
