package mailmerge

import (
	"maps"
	"testing"
	"time"

	"pillarbox/objstore"
)

func TestScriptCopies(t *testing.T) {
	const a, b, c = "1700000000.M1P1.mx", "1700000000.M2P1.mx", "1700000000.M3P1.mx"
	want := map[string]string{a + ".bak": a, a + ".bak.bak": a, b + ":2,S.bak": b + ":2,S", c + ":2,.gz": c + ":2,.bak"}
	got := ScriptCopies([]string{a + ".bak", a, a + ".bak.bak", b + ":2,S.bak", b + ":2,S", c + ":2,.bak", c + ":2,.gz", "1700000000.mx", "1700000000.mx.1"})
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func FuzzWasNamedLater(f *testing.F) {
	precise, whole := time.Unix(1700000000, 500_000_000).UnixNano(), time.Unix(1700000000, 0).UnixNano()
	for _, c := range []struct {
		name  string
		born  int64
		later bool
	}{
		{"1700000000.M500001P7.mx,S=1", precise, true},
		{"1700000000.M60000P7.mx", precise, false},
		{"1700000000.M500001P7.mx", whole, false},
		{"1700000001.M1P7.mx", whole, true},
		{"1700000001.V4cI4bM497827.mx", precise, false},
	} {
		if f.Add(c.name, c.born); WasNamedLater(c.name, objstore.Attr{Atime: c.born}) != c.later {
			f.Errorf("%q, created at %d: want %v", c.name, c.born, c.later)
		}
	}
	f.Fuzz(func(t *testing.T, name string, born int64) {
		if WasNamedLater(name, objstore.Attr{Atime: born}) && !IsDeliveryName(name) {
			t.Errorf("%q has no time", name)
		}
	})
}
