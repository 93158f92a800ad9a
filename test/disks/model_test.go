package disks

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pillarbox/test/harness"
)

func TestModelQueuesRequests(t *testing.T) {
	m, now := model{timing: Timing{Seek: 6 * time.Millisecond, Flush: 4 * time.Millisecond, Rate: 1e6}}, time.Unix(0, 0)
	ends := []int64{
		m.read(now, 1e9, 1000).UnixMilli(),
		m.write(now, 1e9+track, 2000).UnixMilli(),
		m.flush(now).UnixMilli(),
		m.flush(now).UnixMilli(),
		m.read(now.Add(time.Second), 0, 3000).UnixMilli(),
	}
	if want := []int64{7, 9, 13, 13, 1009}; !slices.Equal(ends, want) {
		t.Errorf("the requests end at %v ms, want %v", ends, want)
	}
	if want := (Counts{Seeks: 2, Flushes: 1, Read: 4000, Written: 2000}); m.counts != want {
		t.Errorf("counted %+v, want %+v", m.counts, want)
	}
}

func TestOverlayMergesChanges(t *testing.T) {
	const size = 200 * sector
	changes, err := os.Create(filepath.Join(t.TempDir(), "changes"))
	check(t, err)
	defer func() { check(t, changes.Close()) }()
	want := harness.Incompressible(0, size)
	o := newOverlay(bytes.NewReader(bytes.Clone(want)), changes, size)
	for _, first := range []int64{0, 62, 63, 197} {
		data := harness.Incompressible(byte(first+1), 3*sector)
		check(t, o.write(data, first*sector))
		copy(want[first*sector:], data)
	}
	got := make([]byte, size-sector)
	if check(t, o.read(got, sector)); !bytes.Equal(got, want[sector:]) {
		t.Error("the overlay differs from an image with the same writes")
	}
}
