// Package budget divides the time of an OSD's disk between mail and background work.
//
// Background jobs take turns, one step at a time, so that each keeps its reads sequential. While
// the OSD serves mail, they work in bursts and leave the disk alone in between. The budget counts
// time instead of bytes, so it fits any disk, and a step that waits behind mail costs more.
package budget

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	// busyFor is how long a request for mail limits the background work.
	busyFor = 2 * time.Second
	// burst is the least work between two rests. With shorter rests, every delivery would meet a step.
	burst = 100 * time.Millisecond
	// maxRest keeps a stalled step from delaying requests that have a time limit.
	maxRest = 5 * time.Second
)

// Budget is safe for concurrent use.
type Budget struct {
	ratio     func() float64
	created   time.Time
	busyUntil atomic.Int64 // nanoseconds after created
	closed    chan struct{}
	closing   sync.Once

	turn   chan struct{} // guards the rest
	worked time.Duration // in this burst
	ended  time.Time     // the last step
}

// New takes the share of the time that background work gets beside mail.
func New(ratio func() float64) *Budget {
	return &Budget{ratio: ratio, created: time.Now(), closed: make(chan struct{}), turn: make(chan struct{}, 1)}
}

// NoteMail records a request for mail.
func (b *Budget) NoteMail() { b.busyUntil.Store(int64(time.Since(b.created) + busyFor)) }

// Do runs a step when it is its turn. A step is up to a few megabytes of local I/O. It must not
// wait for another OSD or call Do, and the caller must hold no lock that mail or a step needs.
func (b *Budget) Do(ctx context.Context, step func() error) error {
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-b.closed:
		return fmt.Errorf("the OSD is closing: %w", objstore.Unavailable)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	rest := min(time.Duration(float64(b.worked)*(1/b.ratio()-1)), maxRest) - time.Since(b.ended)
	if rest <= 0 || int64(time.Since(b.created)) >= b.busyUntil.Load() {
		b.worked = 0
	} else if b.worked >= burst {
		if err := wait.Sleep(ctx, rest); err != nil {
			return err
		}
		b.worked = 0
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	began := time.Now()
	err := step()
	b.ended = time.Now()
	b.worked += b.ended.Sub(began)
	return err
}

// Close fails the steps that wait for their turn. Their callers may be keeping the engine open.
func (b *Budget) Close() { b.closing.Do(func() { close(b.closed) }) }
