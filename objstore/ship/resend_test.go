package ship

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

func TestResendReplacesLostObjects(t *testing.T) {
	for i, lost := range []string{manifestName(1), partName(1, 1, 0), runName(1, 1, 2), manifestName(1)} {
		synctest.Test(t, func(t *testing.T) {
			b, requested := newBench(t), false
			damaged := func(_ context.Context, replaced bool) (bool, error) {
				requested = requested && !replaced
				return requested, nil
			}
			ship := func() Stats {
				s := b.start(func(o *Options) { o.Every, o.Grow, o.Damaged = 30*time.Second, 1<<30, damaged })
				for range 5 {
					b.src.change()
					b.settle(s)
				}
				must(t, s.Close())
				return s.Stats()
			}
			b.src.change()
			ship()
			must(t, b.store.Delete(t.Context(), []string{lost}))
			if i == 0 {
				must(t, b.store.Put(t.Context(), lost, make([]byte, 100)))
			}
			if _, _, err := rebuild(t.Context(), b.store, b.keys); err == nil {
				t.Fatalf("the loss of %s has no effect", lost)
			}
			requested = true
			ship()
			if state, _, err := rebuild(t.Context(), b.store, b.keys); err != nil || !maps.Equal(state, b.src.state) {
				t.Errorf("after the loss of %s: %v, %v", lost, state, err)
			}
			if n := ship().Checkpoints; n != 0 {
				t.Errorf("after the loss of %s, a later start wrote %d checkpoints", lost, n)
			}
		})
	}
}
