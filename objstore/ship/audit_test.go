package ship

import (
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore/pool"
)

// unlistedStore has a listing that lacks every object.
type unlistedStore struct {
	pool.Store
	listings atomic.Int64
}

func (s *unlistedStore) List(context.Context, string) ([]pool.Object, string, error) {
	s.listings.Add(1)
	return nil, "", nil
}

func TestAuditReplacesLostShippedData(t *testing.T) {
	for name, damage := range map[string]func(objects map[string][]byte){
		"missing part":       func(o map[string][]byte) { delete(o, partName(1, 1, 0)) },
		"truncated part":     func(o map[string][]byte) { o[partName(1, 1, 0)] = o[partName(1, 1, 0)][:headSize+tagSize] },
		"missing log object": func(o map[string][]byte) { delete(o, runName(1, 1, 2)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			s := b.shipSome(b.store)
			must(t, b.store.write("", func() { damage(b.store.objects) }))
			if _, _, err := rebuild(t.Context(), b.store, b.keys); err == nil {
				t.Fatalf("%s: the damage has no effect", name)
			}
			time.Sleep(2 * firstAudit)
			if state, _, err := rebuild(t.Context(), b.store, b.keys); err != nil || !maps.Equal(state, b.src.state) || s.Stats().Checkpoints != 2 {
				t.Errorf("%s: after the audit and %d checkpoints: %v, %v", name, s.Stats().Checkpoints, state, err)
			}
		})
	}
}

func TestAuditIsWeeklyAndIgnoresStaleListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		store := &unlistedStore{Store: b.store}
		s := b.shipSome(store)
		time.Sleep(2 * auditEvery)
		if listings, checkpoints := store.listings.Load(), s.Stats().Checkpoints; listings != 2 || checkpoints != 1 {
			t.Errorf("%d listings and %d checkpoints in two weeks", listings, checkpoints)
		}
	})
}

// shipSome ships a checkpoint and several log objects.
func (b *bench) shipSome(store pool.Store) *Shipper {
	b.src.change()
	s := b.start(func(o *Options) { o.Store, o.Every = store, 30*time.Second })
	b.t.Cleanup(func() { must(b.t, s.Close()) })
	for range 5 {
		b.src.change()
		b.settle(s)
	}
	return s
}
