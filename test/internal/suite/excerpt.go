package suite

import (
	"fmt"
	"regexp"
)

// logLine matches the first line of what a test logs, and of a panic.
var logLine = regexp.MustCompile(`(?m)^(?: +\w+\.go:\d+: |panic: |fatal error: ).*`)

// Excerpt returns the first messages of a failed test, each after a line break. They usually
// name the cause, which the logs of daemons would bury.
func (r Result) Excerpt() (lines string) {
	if r.Status != Failed {
		return ""
	}
	for _, line := range logLine.FindAllString(r.Output, 4) {
		lines += fmt.Sprintf("\n%.400s", line)
	}
	return lines
}
