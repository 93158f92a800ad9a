package main

import (
	"strconv"
	"strings"
	"time"
)

// parseSpan parses a positive Go duration, or a number of days such as 30d.
func parseSpan(value string) (time.Duration, bool) {
	if days, ok := strings.CutSuffix(value, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 16)
		return time.Duration(n) * 24 * time.Hour, err == nil && n > 0
	}
	d, err := time.ParseDuration(value)
	return d, err == nil && d > 0
}

// parseRetention parses --retention. It returns nil for "", and 0 for off.
func parseRetention(value string) (*time.Duration, error) {
	switch d, ok := parseSpan(value); {
	case value == "":
		return nil, nil
	case value == off:
		return new(time.Duration), nil
	case ok:
		return &d, nil
	}
	return nil, usageError("--retention %q: must be a duration such as 36h or 30d, or off", value)
}

// parseTime parses a flag such as --at: a time in the past, or how long ago it was. It returns zero for "".
func parseTime(flag, value string, now time.Time) (time.Time, error) {
	if value == "" {
		return time.Time{}, nil
	}
	if ago, ok := parseSpan(value); ok {
		return now.Add(-ago), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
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
