package ship

import (
	"context"
	"maps"
	"os"
	"path/filepath"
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

func TestOnlyRunningShipperReplacesManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		slow := func(o *Options) { o.Every, o.Grow = time.Second, 1<<30 }
		s := b.start(slow)
		b.src.change()
		b.settle(s)
		must(t, b.store.Put(t.Context(), manifestName(1), make([]byte, 100)))
		b.src.change()
		time.Sleep(time.Minute)
		if state, _, err := rebuild(t.Context(), b.store, b.keys); err != nil || !maps.Equal(state, b.src.state) {
			t.Errorf("with a running shipper: %v, %v", state, err)
		}
		must(t, s.Close())

		must(t, b.store.Delete(t.Context(), []string{manifestName(1)}))
		s = b.start(slow)
		time.Sleep(time.Minute)
		if _, err := s.Health(); err == nil || s.Stats().Checkpoints > 0 {
			t.Errorf("after a restart: %+v, %v", s.Stats(), err)
		}
		_ = s.Close() // it has not shipped
	})
}

func TestOlderStateMayHaveManifest(t *testing.T) {
	for fields, want := range map[string]bool{`"runs":0`: false, `"runs":1`: true, `"runs":1,"published":false`: false} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, StateFile), []byte(`{"format":1,"epoch":1,"id":"a",`+fields+`}`), 0o600))
		for range 2 {
			st, err := LoadState(dir)
			must(t, err)
			if st.Published != want {
				t.Errorf("with %s, published is %v", fields, st.Published)
			}
			must(t, st.Save())
		}
	}
}
