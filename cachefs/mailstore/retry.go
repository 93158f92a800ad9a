package mailstore

import (
	"context"
	"errors"
	"iter"
	"time"
)

var errContended = temporary(errors.New("other clients keep changing the name"))

// attempts paces the retries of a call that lost a race for a name. Until the
// winner's invalidation arrives, the cache still shows the old state. The pauses
// add up to about one lease. The sequence ends early if ctx does.
func attempts(ctx context.Context) iter.Seq[int] {
	const limit, increment = 100, 2 * time.Millisecond
	return func(yield func(int) bool) {
		for n := 1; yield(n) && n < limit; n++ {
			select {
			case <-time.After(time.Duration(n) * increment):
			case <-ctx.Done():
				return
			}
		}
	}
}
