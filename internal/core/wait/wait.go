// Package wait has the primitives that background loops share.
package wait

import (
	"context"
	"time"
)

// Kick wakes the loop that reads c, without blocking. The channel needs a buffer of one.
func Kick(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Sleep waits for d. It returns the cause if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error { return For(ctx, time.After(d)) }

// Ticks yields at an interval until ctx ends.
func Ticks(ctx context.Context, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for For(ctx, tick.C) == nil && yield() {
		}
	}
}

// For receives from c. It returns the cause if ctx ends first.
func For[T any](ctx context.Context, c <-chan T) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Closed reports whether a channel that carries no values is closed.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
