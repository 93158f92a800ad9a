package routing

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestViewKeepsTheLatestMaps(t *testing.T) {
	var v *View
	for epoch := range uint64(20) {
		v = NewView(&objstore.Map{Epoch: epoch}, v)
	}
	if len(v.Past) != pastMaps || v.Past[0].Epoch != 18 || v.Past[pastMaps-1].Epoch != 19-pastMaps {
		t.Errorf("epoch 19 has %d earlier maps, from epoch %d down", len(v.Past), v.Past[0].Epoch)
	}
}

func TestNewViewResetsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Backoff
		wait := func(v *View) time.Duration {
			began := time.Now()
			b.Wait(t.Context(), v)
			return time.Since(began)
		}
		v := NewView(&objstore.Map{}, nil)
		for range 10 {
			wait(v)
		}
		if d := wait(v); d < maxBackoff/2 || d > maxBackoff {
			t.Errorf("the longest delay is %v", d)
		}
		v.Supersede()
		if d := wait(v) + wait(NewView(v.Map, v)); d > minBackoff {
			t.Errorf("waited %v after a new map", d)
		}
	})
}

func TestGaveUpHidesKinds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := GaveUp(ctx, []error{objstore.NotFound}); KindOf(err) != objstore.Unavailable || errors.Is(err, objstore.NotFound) {
		t.Errorf("got %v, want only Unavailable", err)
	}
}
