package release

import "testing"

func TestBefore(t *testing.T) {
	ascending := [][]string{
		{"0.1.0-dev", "0.1.0-dev+5f4925200000"}, {"0.4 or earlier", "0.4.0"}, {"0.5.0+db22e4a9.dirty"},
		{"0.6", "0.6.0", "0.6.0+508d24370575", "0.6.0+20270105.g508d2437"},
		{"0.7.0-dev", "0.7.0~dev+20270105.g1a429011"}, {"0.7.0", "0.7.0+a-b"}, {"0.7.1"}, {"0.10.0"}, {"1.0"},
	}
	for i, as := range ascending {
		for j, bs := range ascending {
			for _, a := range as {
				for _, b := range bs {
					if Before(a, b) != (i < j) {
						t.Errorf("Before(%q, %q) is %t", a, b, i >= j)
					}
				}
			}
		}
	}
	if TooOld("") || TooOld("custom") || TooOld("0.7.0") || !TooOld("0.6.0") {
		t.Error("only a stated version before 0.7 is too old")
	}
}

func FuzzBefore(f *testing.F) {
	f.Add("0.6.0+508d", "0.7.0~dev")
	f.Fuzz(func(t *testing.T, a, b string) {
		if Before(a, b) && Before(b, a) {
			t.Errorf("%q and %q precede each other", a, b)
		}
	})
}
