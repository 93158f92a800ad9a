package plural

import "testing"

func TestCount(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 OSDs are", 1: "1 OSD is", 2: "2 OSDs are", 1001: "1001 OSDs are"} {
		if got := Count(n, "OSD is", "OSDs are"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOf(t *testing.T) {
	for total, want := range map[uint32]string{1: "1 of 1 key", 2: "1 of 2 keys"} {
		if got := Of(1, total, "key", "keys"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
