package routing

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
)

// Backoff is the growing delay between the retries of one operation. The zero value is ready.
type Backoff struct{ last time.Duration }

// Wait sleeps for the next delay, with jitter. A newer view than v ends the sleep and resets
// the delay. Wait returns false if ctx has ended.
func (b *Backoff) Wait(ctx context.Context, v *View) bool {
	b.last = min(max(2*b.last, minBackoff), maxBackoff)
	half := b.last / 2
	t := time.NewTimer(half + time.Duration(rand.Int64N(int64(half)+1)))
	defer t.Stop()
	select {
	case <-t.C:
	case <-v.superseded:
		b.last = 0
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
