//go:build beside

package e2e

import (
	"flag"
	"slices"
	"testing"
	"time"

	"pillarbox/test/harness"
)

var (
	roundTrip     = flag.Duration("round-trip", 40*time.Millisecond, "the delay that TestBenchLatency adds")
	latencyRounds = flag.Int("latency-rounds", 3, "sessions of TestBenchLatency with each delay; large mailboxes get one")
)

// TestBenchLatency measures the round trips that a user waits for in an account that no mail
// host has cached. It compares equal accounts, with a delay and without.
func TestBenchLatency(t *testing.T) {
	t.Run("pillarbox", func(t *testing.T) {
		h, _ := startColdCluster(t)
		t.Run("small", func(t *testing.T) { h.bench(t, "example.org", 200, *latencyRounds) })
		t.Run("encrypted", func(t *testing.T) { h.bench(t, "secret.org", 200, *latencyRounds) })
		t.Run("large", func(t *testing.T) { h.bench(t, "example.org", 20_000, 1) })
	})
	t.Run("ceph-fuse", func(t *testing.T) {
		net := harness.NewNetwork(t)
		ceph := harness.StartCephFSOn(t, net.Host("ceph"), cephTick)
		h := startColdHosts(t, net, func(machine string) (string, func()) {
			point := plainSite(t).mail
			return point, ceph.MountOn(net.Host(machine), point)
		})
		h.bench(t, "example.org", 200, *latencyRounds)
	})
}

func (h *coldHosts) bench(t *testing.T, domain string, messages, rounds int) {
	pairs, began := h.prepare(t, domain, append([]int{200}, slices.Repeat([]int{messages}, 2*rounds)...)...), time.Now()
	clock := func() float64 { return time.Since(began).Seconds() }
	h.session(t, pairs[0], clock) // starts Dovecot's processes
	var took [2][coldSteps][]float64
	for i, pair := range pairs[1:] {
		far := i / rounds
		for _, l := range h.lines {
			l.SetRoundTrip(time.Duration(far) * *roundTrip)
			t.Cleanup(func() { l.SetRoundTrip(0) })
		}
		for step, seconds := range h.session(t, pair, clock) {
			took[far][step] = append(took[far][step], seconds)
		}
	}
	for step := range coldSteps {
		near, far := median(took[0][step]), median(took[1][step])
		t.Logf("%5.1f round trips and %4.0f ms: %v", (far-near)/roundTrip.Seconds(), 1000*near, step)
	}
}
