package chunkio

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

func TestBreakerLeavesOneUploadWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b breaker
		// want runs five uploads, and counts the failures after a time and at the end.
		want := func(when string, takes, after time.Duration, early, all int32) {
			ctx, cancel := context.WithTimeout(t.Context(), externalTimeout)
			defer cancel()
			var uploads sync.WaitGroup
			var failed atomic.Int32
			for range 5 {
				uploads.Go(func() {
					err := b.run(ctx, func(ctx context.Context) error { return wait.Sleep(ctx, takes) })
					if errors.Is(err, objstore.Unavailable) || errors.Is(err, context.DeadlineExceeded) {
						failed.Add(1)
					}
				})
			}
			time.Sleep(after)
			first := failed.Load()
			if uploads.Wait(); first != early || failed.Load() != all {
				t.Errorf("%s: %d have failed after %v and %d in all, want %d and %d", when, first, after, failed.Load(), early, all)
			}
		}
		const slow, never = 20 * time.Second, time.Hour
		want("a slow provider", slow, 0, 0, 0)
		want("the start of an outage", never, stallLimit+2*stallCheck, 4, 5)
		want("later in the outage", never, 2*stallCheck, 4, 5)
		want("its end", slow, 2*stallCheck, 4, 4)
		want("afterwards", slow, 0, 0, 0)
	})
}
