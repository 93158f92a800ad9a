package shipping

import (
	"testing"
	"time"
)

func TestLagMeter(t *testing.T) {
	var l lagMeter
	// The log grows by 10 bytes a second.
	observe := func(second int64, shipped uint64) int64 {
		end := uint64(10 * second)
		l.observe(lagMark{pos: end, at: time.Unix(second, 0)}, end-shipped)
		return l.shipped().Unix()
	}
	if observe(1, 5); !l.shipped().IsZero() {
		t.Errorf("with a backlog from before the start, the meter claims %v", l.shipped())
	}
	if got := observe(2, 20); got != 2 {
		t.Errorf("without a backlog: as of second %d, want 2", got)
	}
	const outage = 3 * maxLagMarks
	for second := int64(3); second < outage; second++ {
		if got := observe(second, 25); got != 2 || len(l.pending) > maxLagMarks {
			t.Fatalf("in second %d of an outage: as of second %d with %d marks", second, got, len(l.pending))
		}
	}
	if got := observe(outage, 10*2000); got > 2000 || got < 1900 {
		t.Errorf("shipped up to second 2000: as of second %d", got)
	}
	if got := observe(outage+1, 10*(outage+1)); got != outage+1 {
		t.Errorf("after the outage: as of second %d", got)
	}
}

func TestLagMeterCountsUnshippedBodies(t *testing.T) {
	var l lagMeter
	l.observe(lagMark{pos: 10, written: l.sample(1000)}, 0)
	l.observe(lagMark{pos: 20, written: l.sample(1500)}, 10)
	l.observe(lagMark{pos: 30, written: l.sample(200)}, 20) // deletions do not shorten the backlog
	if got := l.unshipped(300); got != 600 {
		t.Errorf("%d bytes await their copy, want 600", got)
	}
	l.observe(lagMark{pos: 40, written: l.sample(300)}, 20)
	if got := l.unshipped(300); got != 100 {
		t.Errorf("%d bytes await their copy, want 100", got)
	}
}
