package main

import (
	"time"

	"pillarbox/internal/core/units"
)

// parseTime parses a flag such as --at: a time in the past, or how long ago it was. It returns zero for "".
func parseTime(flag, value string, now time.Time) (time.Time, error) {
	if value == "" {
		return time.Time{}, nil
	}
	switch t, ok := units.ParseTime(value, now); {
	case ok && t.After(now):
		return time.Time{}, usageError("--%s %q is in the future; it is now %s", flag, value, formatTime(now))
	case ok:
		return t, nil
	}
	return time.Time{}, usageError("--%s %q: must be a time such as \"2026-03-01 14:30\" or 2026-03-01T14:30:00Z, or an age such as 90m", flag, value)
}

// formatTime prints a time so that --at accepts it.
func formatTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.000Z07:00") }
