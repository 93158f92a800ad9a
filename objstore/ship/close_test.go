package ship

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

// undeletableStore fails every removal.
type undeletableStore struct{ *memStore }

func (undeletableStore) Delete(context.Context, []string) error { return objstore.Unavailable }

// TestCloseShipsAbout changes About between two periodic refreshes.
func TestCloseShipsAbout(t *testing.T) {
	const before, after = `{"grant":"write"}`, `{"grant":"none"}`
	for name, tc := range map[string]struct {
		about       string
		undeletable bool
		wantWrites  int
	}{
		"unchanged":              {about: before},
		"changed":                {about: after, wantWrites: 1},
		"changed, removals fail": {about: after, undeletable: true, wantWrites: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				var about atomic.Pointer[string]
				about.Store(new(before))
				s := b.start(func(o *Options) {
					o.Every = time.Second
					o.About = func(context.Context) (json.RawMessage, error) { return json.RawMessage(*about.Load()), nil }
					if tc.undeletable {
						o.Store = undeletableStore{b.store}
					}
				})
				b.src.change()
				b.settle(s)
				for tc.undeletable && s.Stats().Checkpoints < 2 { // the second one makes garbage
					b.src.change()
					b.settle(s)
				}
				synctest.Wait()
				writes := len(b.store.history)
				about.Store(&tc.about)
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				_, found, err := rebuild(t.Context(), b.store, b.keys)
				if err != nil {
					t.Fatal(err)
				}
				if got := string(found.Manifest.About); got != tc.about {
					t.Errorf("a rebuild finds %s, want %s", got, tc.about)
				}
				if got := len(b.store.history) - writes; got != tc.wantWrites {
					t.Errorf("Close wrote %d objects, want %d", got, tc.wantWrites)
				}
			})
		})
	}
}
