package units

import (
	"strings"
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

func TestTimesAsTyped(t *testing.T) {
	now := time.Date(2027, 1, 2, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for want, texts := range map[string][]string{
		"2027-01-02 08:30:00": {"09:30", "9:30", "today 09:30", "9:30 am", "08:30 UTC", "Jan  2 09:30:00", "2h30m ago"},
		"2026-12-29 13:30:00": {
			"Dec 29 14:30:00", "Tue Dec 29 14:30:00 CET 2026", "Tue Dec 29 01:30:00 PM UTC 2026", "Tue 29 Dec 2026 02:30:00 PM CET",
			"Tue 29 Dec 13:30:00 GMT 2026", "Tue, 29 Dec 2026 14:30:00 +0100", "Tue Dec 29 16:30:00 +03 2026", "Tue Dec 29 14:30:00 2026",
			"2026-12-29 13:30 UTC", "2026-12-29 13:30 utc", "Tue 2026-12-29 14:30:00 CET", "2026-12-29T14:30:00.123456+01:00",
		},
		"2026-12-28 23:00:00": {"Dec 29", "29 dec", "Tue Dec 29 2026"},
		"":                    {"2026-12-29 14:30 PST", "2026-12-29 14:30 GMT+3", "2026-03-01-14:30", "25:00", "Feb 30 10:00:00", "Dec", "12", "6M"},
	} {
		for _, text := range texts {
			if got, ok := ParseTime(text, now); ok != (want != "") || ok && got.UTC().Format(time.DateTime) != want {
				t.Errorf("%q: got %v, %v; want %q", text, got.UTC(), ok, want)
			}
		}
	}
}

func TestParseCount(t *testing.T) {
	for text, want := range map[string]uint64{
		"100k": 100_000, "1.5M": 1_500_000, "100,000": 100_000, "0100": 100, "100.000": 0, "1,5k": 0, "k": 0, "99999999999999999M": 0,
	} {
		if got, err := ParseCount(text); (err != nil) != (want == 0) || err == nil && got != want {
			t.Errorf("%q: got %d, %v; want %d", text, got, err, want)
		}
	}
}

func FuzzParseCount(f *testing.F) {
	f.Add("0.5k")
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := ParseCount(text); err == nil && n == 0 && strings.ContainsAny(text, "123456789") {
			t.Errorf("%q means unlimited", text)
		}
	})
}

func TestReadings(t *testing.T) {
	for text, want := range map[string]string{
		"6m": "6mo", "+6m": "6mo", ".5m": "0.5mo", "6 m ago": "6mo ago", "1y6m": "1y6mo", "6m15d": "6mo15d", "2w 6m": "2w 6mo", "6m12h": "6mo12h",
		"6min": "", "6mo": "", "6ms": "", "1h30m": "", "6m0s": "", "720h0m0s": "", "10080m": "", "9:30 pm": "", "1 Mar": "",
	} {
		if months, _, ambiguous := Readings(text); ambiguous != (want != "") || ambiguous && months != want {
			t.Errorf("%q: got %q, ambiguous %v; want %q", text, months, ambiguous, want)
		}
	}
}

func FuzzReadings(f *testing.F) {
	f.Add("1y 6m15d")
	f.Fuzz(func(t *testing.T, text string) {
		if months, minutes, _ := Readings(text); MayMeanMonths(months) || MayMeanMonths(minutes) {
			t.Errorf("%q: %q or %q is still ambiguous", text, months, minutes)
		}
	})
}
