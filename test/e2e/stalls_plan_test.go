package e2e

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"
)

const (
	// harmlessStall is the longest stall that may fail no call.
	harmlessStall = 8 * time.Second
	// stalledCall is the time after which the mount may restart a call.
	stalledCall = 250 * time.Millisecond
)

type stallKind string

const (
	noStall        stallKind = "no stall"
	heldPackets    stallKind = "held packets"
	droppedPackets stallKind = "dropped packets"
	frozenMount    stallKind = "frozen mount"
)

// stallPlan describes a round. It follows from the seed and the number alone.
type stallPlan struct {
	number    int
	kind      stallKind
	host      int
	lead      time.Duration // of work before the stall
	length    time.Duration
	roundTrip time.Duration
	shared    bool // the other host reads from the start, so the stalled one has no delegations
}

// stallLengths are ranges of milliseconds. Any 21 rounds in a row combine each with each kind.
var stallLengths = [][2]int{{5000, 7000}, {12500, 15000}, {7000, 7900}, {1000, 3000}, {4000, 7900}, {8000, 12500}, {3000, 5000}}

func planStall(seed uint64, number int) stallPlan {
	r := rand.New(rand.NewPCG(seed, uint64(number)))
	lengths := stallLengths[(number-1)%len(stallLengths)]
	return stallPlan{
		number:    number,
		kind:      []stallKind{droppedPackets, frozenMount, heldPackets}[(seed+uint64(number))%3],
		host:      r.IntN(2),
		lead:      millisBetween(r, 800, 1800),
		length:    millisBetween(r, lengths[0], lengths[1]),
		roundTrip: []time.Duration{2, 10, 20, 40}[r.IntN(4)] * time.Millisecond,
		shared:    number%4 == 3,
	}
}

// healthy returns the plan for a round without a stall, which precedes p.
func (p stallPlan) healthy() stallPlan {
	p.kind, p.length, p.roundTrip = noStall, 3*time.Second, 10*time.Millisecond
	return p
}

func (p stallPlan) String() string {
	return fmt.Sprintf("round %d (%s on s%d for %v, round trip %v, shared %t)", p.number, p.kind, p.host+1, p.length, p.roundTrip, p.shared)
}

func millisBetween(r *rand.Rand, least, most int) time.Duration {
	return time.Duration(least+r.IntN(most-least)) * time.Millisecond
}

func (k stallKind) begin(h *stallHost) (end func()) {
	switch k {
	case heldPackets:
		return h.line.Hold()
	case droppedPackets:
		h.line.SetLoss(100)
		return func() { h.line.SetLoss(0) }
	case frozenMount:
		// Freeze would wait for every thread, but one in an invalidation can wait in the kernel for a stopped one.
		h.fuse.Signal(syscall.SIGSTOP)
		return h.fuse.Thaw
	}
	return func() {}
}
