package units

import (
	"strings"
	"time"
)

// ParseTime parses a date with an optional time and zone, an age such as 2d or "2 days ago",
// or "now". The words yesterday, today and tomorrow mean the start of that day.
func ParseTime(text string, now time.Time) (time.Time, bool) {
	text = strings.TrimSpace(text)
	if strings.EqualFold(text, "now") {
		return now, true
	}
	for i, word := range []string{"yesterday", "today", "tomorrow"} {
		if first, _, _ := strings.Cut(text, " "); strings.EqualFold(first, word) {
			text = now.AddDate(0, 0, i-1).Format(time.DateOnly) + text[len(first):]
		}
	}
	if age, ok := ParseSpan(strings.TrimSuffix(text, " ago")); ok {
		return now.Add(-age), true
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, clock := range []string{"T15:04:05", "T15:04", "T15", ""} {
		for _, zone := range []string{"", "Z07:00", "Z0700", " Z07:00", " Z0700"} {
			if clock == "" && zone != "" {
				break // in 2026-03-01-14:30, the suffix is no zone
			}
			if t, err := time.ParseInLocation(time.DateOnly+clock+zone, text, now.Location()); err == nil {
				return t, t.Unix() > 0
			}
		}
	}
	return time.Time{}, false
}
