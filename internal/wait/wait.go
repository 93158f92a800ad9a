// Package wait has the two primitives that the OSD's background loops share.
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
func Sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
