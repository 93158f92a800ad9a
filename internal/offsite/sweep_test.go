package offsite

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestUnavailableGroupsShareOneWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cm := &objstore.Map{
			OSDs:  []objstore.OSDInfo{{Weight: 1, Up: true, In: true}},
			Pools: []objstore.Pool{{Kind: objstore.MetaPool, Size: 1, MinSize: 1, PGs: 64}},
		}
		d := NewDriver(NewSource(nil, cm), 8, slog.New(slog.DiscardHandler))
		d.Dial = func(int) (OSD, error) { return nil, objstore.Unavailable }
		var skipped atomic.Int32
		began := time.Now()
		err := d.SweepPast(t.Context(), cm, 1, 100, nil, func(uint32, error) error { skipped.Add(1); return nil })
		if took := time.Since(began); err != nil || skipped.Load() != 64 || took != d.GiveUp+pollEvery {
			t.Errorf("skipped %d groups after %v of simulated time: %v", skipped.Load(), took, err)
		}
	})
}
