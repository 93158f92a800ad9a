package monrpc

import (
	"testing"
	"time"
)

func TestMapPause(t *testing.T) {
	const bytesPerOSD = 250
	for osds, want := range map[int]time.Duration{0: 0, 150: 0, 1000: 2500 * time.Millisecond, 10_000: maxMapPause} {
		if got := mapPause(osds*bytesPerOSD, osds); got != want {
			t.Errorf("%d OSDs: got %v, want %v", osds, got, want)
		}
	}
}
