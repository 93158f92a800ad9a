package ship

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/dirpool"
)

// distantStore takes one simulated second for each read.
type distantStore struct{ pool.Store }

func (s distantStore) Get(ctx context.Context, name string, off int64, p []byte) error {
	time.Sleep(time.Second)
	return s.Store.Get(ctx, name, off, p)
}

func TestRunIsReadInFewRoundTrips(t *testing.T) {
	const objects = 300
	f := &Found{store: distantStore{dirpool.New(t.TempDir())}, sealer: &sealer{key: make([]byte, 32)}}
	add := func(seq uint64) {
		if err := f.sealer.put(t.Context(), f.store, runName(1, 1, seq), fmt.Append(nil, seq)); err != nil {
			t.Fatal(err)
		}
	}
	for seq := range uint64(objects) {
		add(seq + 1)
	}
	synctest.Test(t, func(t *testing.T) {
		r, began := &runReader{f: f, run: Run{Epoch: 1, Number: 1, First: 1, Last: openEnd}}, time.Now()
		for seq := uint64(1); seq <= objects+1; seq++ {
			if seq > objects { // the reader has already found it missing
				add(seq)
			}
			if got, _, err := r.get(t.Context(), seq); string(got) != fmt.Sprint(seq) {
				t.Fatalf("object %d is %q: %v", seq, got, err)
			}
		}
		if _, _, err := r.get(t.Context(), objects+2); !errors.Is(err, objstore.NotFound) || time.Since(began).Seconds() > objects/10 {
			t.Errorf("after %v round trips: %v", time.Since(began).Seconds(), err)
		}
	})
}

func TestLongLogNeedsCheckpoint(t *testing.T) {
	m := &Manifest{Closed: []Run{{First: 11, Last: logObjects}}, Open: Run{First: 5}}
	if m.longLog(15) || !m.longLog(16) {
		t.Errorf("the limit is not %d objects", logObjects)
	}
	if m.Checkpoint.Bytes = 1 << 40; m.longLog(16) {
		t.Error("a large store is uploaded again for a short log")
	}
}
