package units

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"2w": 14 * day, "6mo": 183 * day, "1y": 366 * day, "4y": 1461 * day, "30D": 30 * day, "1d12h": 36 * time.Hour,
		"7 years": 2557 * day, "6m": 6 * time.Minute, "6min": 6 * time.Minute, "65535d": 65535 * day,
		"": 0, "6M": 0, "7": 0, "1d2": 0, "200y200y": 0, "1,5d": 0,
	} {
		if got, err := ParseDuration(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	for text, hours := range map[string]float64{"yesterday": 36, "Yesterday 14:00": 22, "2026-03-02T12:00+01:00": 1, "2 days ago": 48} {
		if got, ok := ParseTime(text, now); !ok || now.Sub(got).Hours() != hours {
			t.Errorf("%q: got %v, %v", text, got, ok)
		}
	}
}

func FuzzParseDuration(f *testing.F) {
	f.Add("1y 6mo 1.5d")
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := ParseDuration(text); err == nil && d < 289*year {
			if again, err := ParseDuration(Words(d)); err != nil || again != d {
				t.Errorf("%q: %q became %v, %v", text, Words(d), again, err)
			}
		}
	})
}

func FuzzParseSize(f *testing.F) {
	f.Add("")
	f.Add("GiB")
	f.Fuzz(func(t *testing.T, suffix string) {
		if n, err := ParseLimit("0.5" + suffix); err == nil && n == 0 {
			t.Errorf("0.5%s means unlimited", suffix)
		}
	})
}
