package objstore

import (
	"context"
	"fmt"
	"math/bits"
)

// A pool gains placement groups by linear hashing. With n groups at the start of a
// round, group n splits off group 0, then n+1 splits off group 1, and so on until
// the count has doubled. A split divides one group and leaves all others alone.

// MaxPGs is the largest number of placement groups in a pool.
const MaxPGs = maxPGs

// InitialPGs returns the number of groups that the pool was created with.
func (p *Pool) InitialPGs() int {
	if p.FirstPGs == 0 {
		return p.PGs
	}
	return p.FirstPGs
}

// Placed returns the number of groups that have a placement of their own.
func (p *Pool) Placed() int {
	if p.PlacedPGs == 0 {
		return p.PGs
	}
	return p.PlacedPGs
}

// roundSize returns the group count at the end of the round that reaches n groups.
func (p *Pool) roundSize(n int) uint32 {
	size := p.InitialPGs()
	for size < n {
		size *= 2
	}
	return uint32(size)
}

// fold returns the group that holds a hash while the pool has n groups.
func (p *Pool) fold(hash uint64, n int) uint32 {
	size := p.roundSize(n)
	pg := uint32(hash % uint64(size))
	if pg >= uint32(n) {
		pg -= size / 2
	}
	return pg
}

// Stride returns the modulus of a group: it holds the hashes h with h%Stride == pg,
// which are 1/Stride of the pool.
func (p *Pool) Stride(pg uint32) uint32 {
	size := p.roundSize(p.PGs)
	if half := size / 2; p.PGs > p.InitialPGs() && pg < half && pg+half >= uint32(p.PGs) {
		return half
	}
	return size
}

// Ancestor returns the group that held the contents of pg while the pool had n groups.
// It is pg itself if the group existed then. N must be at least InitialPGs.
func (p *Pool) Ancestor(pg uint32, n int) uint32 { return p.fold(uint64(pg), n) }

// PlacedAs returns the group whose placement pg uses: pg itself, or an ancestor.
func (p *Pool) PlacedAs(pg uint32) uint32 {
	if p.PlacedPGs == 0 {
		return pg
	}
	return p.Ancestor(pg, p.PlacedPGs)
}

// Hash returns the value that selects the volume's placement group.
func (v VolumeID) Hash() uint64 {
	if v == RootVolume {
		return 0
	}
	return mix64(uint64(v))
}

// growthFault describes an inconsistency of the pool's group counts, or returns "".
func (p *Pool) growthFault() string {
	switch {
	case p.FirstPGs == 0 && p.PlacedPGs == 0 && p.TargetPGs == 0:
	case p.FirstPGs < 1 || p.FirstPGs > p.Placed() || p.Placed() > p.PGs || p.TargetPGs != 0 && (p.TargetPGs < p.PGs || p.TargetPGs > MaxPGs):
		return fmt.Sprintf("pool %q has inconsistent placement group counts: %d initial, %d placed, %d current, %d target",
			p.Name, p.FirstPGs, p.PlacedPGs, p.PGs, p.TargetPGs)
	}
	return ""
}

// Splits returns how often the volumes or chunks of a group have been divided.
func (p *Pool) Splits(pg uint32) int { return SplitCount(p.Stride(pg), uint32(p.InitialPGs())) }

// SplitCount returns how often a group with the given stride has split, in a pool that
// started with first groups.
func SplitCount(stride, first uint32) int { return bits.Len32(stride/first) - 1 }

type splitsKey struct{}

// WithSplits states, for the requests made with ctx, how often the sender believes
// that their metadata group has split. A leader refuses a lease, and a request for
// its log or state, from a sender that disagrees about which volumes the group holds.
func WithSplits(ctx context.Context, splits int) context.Context {
	if splits == SplitsOf(ctx) {
		return ctx
	}
	return context.WithValue(ctx, splitsKey{}, splits)
}

// SplitsOf returns the value given to WithSplits, or 0.
func SplitsOf(ctx context.Context) int {
	splits, _ := ctx.Value(splitsKey{}).(int)
	return splits
}

// CheckSplits fails with Elsewhere unless SplitsOf(ctx) is the group's actual count.
func CheckSplits(ctx context.Context, pg uint32, splits int) error {
	if sender := SplitsOf(ctx); sender != splits {
		return fmt.Errorf("placement group %d has split %d times, but %d times in the sender's cluster map: %w", pg, splits, sender, Elsewhere)
	}
	return nil
}
