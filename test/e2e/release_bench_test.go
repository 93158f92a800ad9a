//go:build beside

package e2e

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

var baseline = flag.String("baseline", "", "the program that TestBenchRelease compares with, instead of the last release")

const (
	pacedAccounts = 20
	pacedOps      = 2 * pacedAccounts // in a round
	// pacedInterval lets each account rest for 2 s, so that no two operations share their background work.
	pacedInterval = 2 * time.Second / pacedAccounts
)

// buildPair has a value for the baseline and one for this build.
type buildPair[T any] [2]T

// releaseBench compares two builds.
type releaseBench struct {
	programs buildPair[string]
	table    strings.Builder
}

// TestBenchRelease compares this build with the last release. Both run at the same time and receive
// the same commands in turn, so they share the machine's noise.
func TestBenchRelease(t *testing.T) {
	b := &releaseBench{programs: buildPair[string]{*baseline, harness.Binary(t)}}
	if *baseline == "" {
		b.programs[0] = harness.ReleasedBinary(t, harness.NewestRelease())
	}
	t.Run("cluster", b.clusterCPU)
	t.Run("node", b.singleNodeRates)
	t.Run("server", b.oneServerLatency)
	t.Logf("medians of %d rounds, beside %s\n%-44s %9s %10s  %s\n%s", *loadRounds, b.programs[0], "", "baseline", "this build", "ratio (range)", &b.table)
}

// report adds a row to the table from the results of all rounds.
func (b *releaseBench) report(name string, rounds buildPair[[]float64]) {
	ratios := quotients(rounds[1], rounds[0])
	fmt.Fprintf(&b.table, "%-44s %9.2f %10.2f  %.2f (%.2f-%.2f)\n",
		name, median(rounds[0]), median(rounds[1]), median(ratios), slices.Min(ratios), slices.Max(ratios))
}

func quotients(a, b []float64) (q []float64) {
	for i := range a {
		q = append(q, a[i]/b[i])
	}
	return q
}

// pacedRound runs an operation on the runners in rotating order, and returns their median times in milliseconds.
func pacedRound(t *testing.T, op mailOp, runners []*opRunner) (medians []float64) {
	times := make([][]float64, len(runners))
	for n := range pacedOps {
		next := time.Now().Add(pacedInterval)
		for turn := range runners {
			i := (n + turn) % len(runners)
			times[i] = append(times[i], millis(runners[i].run(t, op)))
		}
		time.Sleep(time.Until(next))
	}
	time.Sleep(turnPause)
	for _, each := range times {
		medians = append(medians, median(each))
	}
	return medians
}

func pacedRunner(t *testing.T, s *site) *opRunner {
	return newOpRunner(t, s, startDovecot(t, s), "example.org", pacedAccounts)
}

// clusterCPU measures the CPU time of the mount and three OSDs, less the time that they use when idle.
func (b *releaseBench) clusterCPU(t *testing.T) {
	var clusters buildPair[*harness.Servers]
	var runners buildPair[*opRunner]
	for i, program := range b.programs {
		c, s := startThreeOSDs(t, program)
		clusters[i], runners[i] = c, pacedRunner(t, s)
	}
	usage := func() (ms buildPair[float64]) {
		for i, c := range clusters {
			for _, machine := range mailPath {
				cpu, _ := c.Net.Host(machine).Usage()
				ms[i] += millis(cpu)
			}
		}
		return ms
	}
	measure := func(work func()) (ms buildPair[float64], seconds float64) {
		before, began := usage(), time.Now()
		work()
		after := usage()
		return buildPair[float64]{after[0] - before[0], after[1] - before[1]}, time.Since(began).Seconds()
	}
	var idleRates buildPair[[]float64]
	for op := range mailOps {
		for _, r := range runners {
			r.warmUp(t, op)
		}
		time.Sleep(flushWait)
		idle, idleSeconds := measure(func() { time.Sleep(5 * time.Second) })
		for i := range idle {
			idleRates[i] = append(idleRates[i], idle[i]/idleSeconds)
		}
		var rounds buildPair[[]float64]
		for range *loadRounds {
			busy, seconds := measure(func() { pacedRound(t, op, runners[:]) })
			for i := range busy {
				rounds[i] = append(rounds[i], (busy[i]-idle[i]*seconds/idleSeconds)/pacedOps)
			}
		}
		b.report("Three OSDs: CPU ms per "+op.String(), rounds)
	}
	b.report("Three OSDs: CPU ms per idle second", idleRates)
	for _, r := range runners {
		r.finish(t)
	}
}

// singleNodeRates runs the loads of TestMailBeside.
func (b *releaseBench) singleNodeRates(t *testing.T) {
	set := loadMail(t, 0)
	var servers buildPair[*server]
	for i, program := range b.programs {
		servers[i] = startLoadServer(t, program, singleNodeOf(t, program), set)
	}
	runLoads(t, servers[:], set)
	for load, name := range []string{"LMTP deliveries", "IMAP commands"} {
		b.report("Single node: "+name+" per second", buildPair[[]float64]{servers[0].rates[load], servers[1].rates[load]})
	}
}

// oneServerLatency compares a cluster of one server with a single-node store.
func (b *releaseBench) oneServerLatency(t *testing.T) {
	var runners []*opRunner
	for _, program := range b.programs {
		runners = append(runners, pacedRunner(t, singleNodeOf(t, program)), pacedRunner(t, oneServerOf(t, program)))
	}
	for _, r := range runners {
		r.warmUp(t, opDeliver)
	}
	var node, server buildPair[[]float64]
	for range *loadRounds {
		times := pacedRound(t, opDeliver, runners)
		for i := range b.programs {
			node[i], server[i] = append(node[i], times[2*i]), append(server[i], times[2*i+1])
		}
	}
	b.report("Single node: ms per delivery", node)
	b.report("One server: ms per delivery", server)
	b.report("One server: relative to a single node", buildPair[[]float64]{quotients(server[0], node[0]), quotients(server[1], node[1])})
	for _, r := range runners {
		r.finish(t)
	}
}

func singleNodeOf(t *testing.T, program string) *site {
	s := plainSite(t)
	harness.Start(t, harness.Options{Binary: program, Mount: s.mail})
	return s
}

// oneServerOf starts the daemons that 'pillarbox setup' runs on a first server with one disk.
func oneServerOf(t *testing.T, program string) *site {
	c := harness.NewServers(t, newBase(t))
	c.Program = program
	c.Found("a")
	for _, pool := range []string{"data", "meta"} {
		c.Run("a", "pool", "set", "--force", pool, "size", "1")
	}
	c.AddOSD("a")
	return &site{base: newBase(t), mail: c.Mount("a")}
}
