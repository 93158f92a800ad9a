package tuning

import (
	"sync"
	"testing"
	"testing/synctest"
)

// The bubble fails the test if a function waits for another, or if a goroutine outlasts Close.
func TestWorkersRunAllFunctionsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWorkers()
		defer w.Close()
		for range 2 {
			var started sync.WaitGroup
			started.Add(3 * maxIdle)
			for range 3 * maxIdle {
				w.Go(func() { started.Done(); started.Wait() })
			}
			started.Wait()
			if synctest.Wait(); w.idle.Load() != maxIdle {
				t.Errorf("%d goroutines are idle, want %d", w.idle.Load(), maxIdle)
			}
		}
	})
}
