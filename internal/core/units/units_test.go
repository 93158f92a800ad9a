package units

import "testing"

func TestParseSize(t *testing.T) {
	for text, want := range map[string]uint64{"1.5KiB": 1536, "1,000 kB": 1_000_000, "1,5GiB": 0, "1,50 GB": 0, "1,5000": 0} {
		if got, err := ParseSize(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %d, want %d: %v", text, got, want, err)
		}
	}
}
