package harness

import (
	"iter"
	"testing"
	"time"
)

// Timeout bounds every wait for something that must happen. It detects a hang
// and says nothing about speed.
const Timeout = 3 * time.Minute

// Poll paces a polling loop. It yields false until Timeout has passed and true
// from then on; the loop must fail the test at that point.
func Poll() iter.Seq[bool] {
	return func(yield func(expired bool) bool) {
		start := time.Now()
		for {
			attempt := time.Now()
			if !yield(attempt.Sub(start) > Timeout) {
				return
			}
			time.Sleep(pause(time.Since(start), time.Since(attempt)))
		}
	}
}

// pause returns the time between two checks. An expensive check, such as a command,
// must not starve the daemons, so it runs less often the longer the wait lasts.
func pause(waited, check time.Duration) time.Duration {
	backoff := min(time.Millisecond+waited/20, 25*time.Millisecond)
	return backoff + min(12*check, 200*time.Millisecond+waited/6, 750*time.Millisecond)
}

// Eventually polls until ok returns true, and fails the test after Timeout.
func Eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for expired := range Poll() {
		if ok() {
			return
		}
		if expired {
			break
		}
	}
	t.Fatalf("timed out after %v: %s", Timeout, what)
}

// After is time.After for checking one of the product's timers. It does not
// count the time in which the process was waiting for a CPU.
func After(d time.Duration) <-chan struct{} {
	const step = 10 * time.Millisecond
	elapsed := make(chan struct{})
	go func() {
		defer close(elapsed)
		for ; d > 0; d -= step {
			time.Sleep(step)
		}
	}()
	return elapsed
}
