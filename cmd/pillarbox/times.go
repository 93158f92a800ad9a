package main

import (
	"strings"
	"time"

	"pillarbox/internal/units"
)

// parseTime parses a flag such as --at: a time in the past, or how long ago it was. It returns zero for "".
func parseTime(flag, value string, now time.Time) (time.Time, error) {
	if value == "" {
		return time.Time{}, nil
	}
	if ago, ok := units.ParseSpan(value); ok {
		return now.Add(-ago), nil
	}
	for _, layout := range timeLayouts {
		switch t, err := time.ParseInLocation(layout, strings.Replace(value, " ", "T", 1), now.Location()); {
		case err != nil || t.Unix() <= 0:
		case t.After(now):
			return time.Time{}, usageError("--%s %q is in the future; it is now %s", flag, value, formatTime(now))
		default:
			return t, nil
		}
	}
	return time.Time{}, usageError("--%s %q: must be a time such as \"2026-03-01 14:30\" or 2026-03-01T14:30:00Z, or an age such as 90m", flag, value)
}

// formatTime prints a time so that --at accepts it.
func formatTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.000Z07:00") }

var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}
