package cachefs

import "testing"

func TestBatchLimitsSpans(t *testing.T) {
	ps := make([]piece, commitExtents)
	for i := range ps {
		ps[i].Off = uint64(i) * layoutSpan / 2
	}
	if got := batch(ps); got != 2*commitSpans {
		t.Errorf("a change takes %d pieces, want %d", got, 2*commitSpans)
	}
}
