package main

import (
	"testing"
	"time"
)

func TestParseAt(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, ago := range map[string]time.Duration{
		"90m": 90 * time.Minute, "2d": 48 * time.Hour, "2026-03-02 11:30": 30 * time.Minute, "2026-03-02 11:59:59": time.Second,
		"2026-03-02T10:00:00Z": time.Hour, "2026-03-02": 12 * time.Hour, formatTime(now.Add(-time.Millisecond)): time.Millisecond,
	} {
		if got, err := parseTime("at", text, now); err != nil || now.Sub(got) != ago {
			t.Errorf("%q: got %v, %v; want %v ago", text, got, err, ago)
		}
	}
	for _, text := range []string{"tomorrow", "-1h", "0d", "2026-03-02 12:01", "0001-01-01T00:00:00Z", "12"} {
		if got, err := parseTime("at", text, now); exitCode(err) != exitUsage {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

func FuzzParseAt(f *testing.F) {
	f.Add("65535d")
	f.Add("2026-03-02 11:30")
	f.Fuzz(func(t *testing.T, text string) {
		now := time.Now()
		if got, err := parseTime("at", text, now); err == nil && (got.After(now) || got.IsZero() != (text == "")) {
			t.Errorf("%q: got %v", text, got)
		}
	})
}
