//go:build guest && beside

package e2e

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// costLimits are the highest counts per operation, for the mount and three OSDs together, under a quota limit.
// One more request or sync per operation exceeds them. Allocations have a margin of 10 to 25%.
var costLimits = [mailOps]costCounts{
	opDeliver: {fuseRequests: 121.2, rpcs: 5, logSyncs: 12, allocations: 7500},
	opFlag:    {fuseRequests: 41.2, rpcs: 1, logSyncs: 3, allocations: 2550},
	opMove:    {fuseRequests: 249.2, rpcs: 8, logSyncs: 14, allocations: 14500},
}

// costEvent is something that TestCost counts.
type costEvent int

const (
	fuseRequests costEvent = iota
	rpcs
	logSyncs
	allocations
	costEvents
)

func (e costEvent) String() string {
	return [costEvents]string{"FUSE requests", "RPCs", "log syncs", "allocations"}[e]
}

type costCounts [costEvents]float64

const (
	costAccounts = 4
	costOps      = 4 * costAccounts
	costInterval = 625 * time.Millisecond // each account rests for 2.5 s

	// allocationWindow is short, so that some samples have no background work. A move's last sync may follow it.
	allocationWindow = 50 * time.Millisecond
)

// TestCost limits the work that Dovecot's commands cause. Timers in Pillarbox, Dovecot and the kernel
// decide these counts, so the test needs the guest's clock, which ignores the load of the machine.
func TestCost(t *testing.T) {
	t.Setenv("GODEBUG", "memprofilerate=0") // an empty heap profile costs the same at each request
	c, s := startThreeOSDs(t, harness.Binary(t), "--metrics", costMetrics, "--pprof", costProfiles)
	s.dovecotSettings = quotaLimit
	r, meter := newOpRunner(t, s, startDovecot(t, s), "example.org", costAccounts), newCostMeter(t, c)
	var idle costCounts
	for op := range mailOps {
		awaitFullSecond()
		r.warmUp(t, op)
		time.Sleep(flushWait)
		if op == opDeliver {
			idle, _ = meter.count(t, func() {})
		}
		busy, requests := meter.count(t, func() { r.run(t, op) })
		for event, limit := range costLimits[op] {
			n := busy[event] - idle[event]
			t.Logf("%-11v %8.2f %v (limit %v)", op, n, costEvent(event), limit)
			if n > limit || n <= 0 {
				t.Errorf("a %v takes %.2f %v, want more than 0 and at most %v", op, n, costEvent(event), limit)
			}
		}
		var kinds []string
		for _, kind := range slices.Sorted(maps.Keys(requests)) {
			kinds = append(kinds, fmt.Sprintf("%s %.1f", kind, requests[kind]))
		}
		t.Logf("%v: %s", op, strings.Join(kinds, ", "))
	}
	r.finish(t)
}

// awaitFullSecond makes runs alike. Dovecot compares whole seconds to decide whether to list a folder again.
func awaitFullSecond() {
	const lag = 20 * time.Millisecond // more than that of the kernel's coarse clock
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + lag)))
}

// The addresses on each machine.
const (
	costMetrics  = "127.0.0.1:9100"
	costProfiles = "127.0.0.1:9101"
)

// costMeter reads the counters of the machines in mailPath.
type costMeter struct {
	clients     []*http.Client
	rpcs, syncs callCounter
}

func newCostMeter(t *testing.T, c *harness.Servers) *costMeter {
	m := &costMeter{
		rpcs:  countCalls(t, c.Program, "pillarbox/osd/osdrpc.(*Server).guardUnary", "pillarbox/osd/osdrpc.(*Server).guardStream"),
		syncs: countCalls(t, c.Program, "pillarbox/osd/wal.(*Log).syncOnce"),
	}
	for _, machine := range mailPath {
		host := c.Net.Host(machine)
		dial := func(_ context.Context, _, addr string) (net.Conn, error) { return host.Dial(addr) }
		m.clients = append(m.clients, &http.Client{Transport: &http.Transport{DialContext: dial, DisableCompression: true}})
	}
	return m
}

// count repeats an operation, and returns its events and its FUSE requests by kind. FUSE requests
// are means. The other events are minima, because background work adds to some samples.
func (m *costMeter) count(t *testing.T, operation func()) (events costCounts, requests map[string]float64) {
	awaitFullSecond()
	tick := time.NewTicker(costInterval)
	defer tick.Stop()
	requestsBefore := m.requests(t)
	var samples [costEvents][]float64
	for range costOps {
		before := costCounts{rpcs: m.rpcs.read(t), logSyncs: m.syncs.read(t), allocations: m.allocations(t)}
		record := func(event costEvent, total float64) { samples[event] = append(samples[event], total-before[event]) }
		window := time.After(allocationWindow)
		operation()
		<-window
		record(allocations, m.allocations(t))
		<-tick.C
		record(rpcs, m.rpcs.read(t))
		record(logSyncs, m.syncs.read(t))
	}
	for _, event := range []costEvent{rpcs, logSyncs, allocations} {
		t.Logf("samples of %v: %v", event, samples[event])
		events[event] = slices.Min(samples[event][costAccounts:]) // Dovecot syncs less in the first round of moves
	}
	requests = map[string]float64{}
	for kind, total := range m.requests(t) {
		if n := (total - requestsBefore[kind]) / costOps; n > 0 {
			requests[kind] = n
			events[fuseRequests] += n
		}
	}
	return events, requests
}

func (m *costMeter) requests(t *testing.T) map[string]float64 {
	return countersVia(t, m.clients[0], costMetrics, "pillarbox_mount_op_seconds_count")
}

// allocations reads the exact counts below the heap profiles. The metric lags by thousands.
func (m *costMeter) allocations(t *testing.T) (total float64) {
	for _, client := range m.clients {
		_, rest, _ := strings.Cut(getPage(t, client, "http://"+costProfiles+"/debug/pprof/heap?debug=1"), "# Mallocs = ")
		var n float64
		_, err := fmt.Sscan(rest, &n)
		ok(t, "reading the number of allocations", err)
		total += n
	}
	return total
}
