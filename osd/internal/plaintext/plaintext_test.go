package plaintext

import (
	"testing"

	"github.com/jonboulle/clockwork"

	"pillarbox/objstore"
)

func TestOneRequestScansAVolume(t *testing.T) {
	clock := clockwork.NewFakeClock()
	f := New(nil, clock)
	first, second := objstore.PlainQuery{Volume: 5, Worker: 1}, objstore.PlainQuery{Volume: 5, Worker: 2}
	want := func(when string, q objstore.PlainQuery, granted bool) plainScan {
		t.Helper()
		scan, ok := f.reserve(q)
		if ok != granted {
			t.Fatalf("%s, worker %d gets the volume: %v", when, q.Worker, ok)
		}
		return scan
	}
	scan := want("at first", first, true)
	want("during its own request", first, false)
	clock.Advance(2 * reservation)
	want("during a slow request", second, false)
	f.save(first.Volume, scan, false)
	f.save(first.Volume, want("after its request", first, true), false)
	want("between two requests", second, false)
	clock.Advance(2 * reservation)
	want("after the reservation", second, true)
}
