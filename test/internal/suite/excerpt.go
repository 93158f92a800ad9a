package suite

import (
	"fmt"
	"regexp"
	"strings"
)

const (
	maxMessages     = 4
	maxContinuation = 8 // further lines of the first message
)

// logLine matches the first line of what a test logs, and of a panic.
var logLine = regexp.MustCompile(`^(?: +\w+\.go:\d+: |panic: |fatal error: )`)

// continuation matches their further lines.
var continuation = regexp.MustCompile(`^(?: {8}|\t)`)

// Excerpt returns the first messages of a failed test, each after a line break. They usually
// name the cause, which the logs of daemons would bury. Only the first has more than one line.
func (r Result) Excerpt() (lines string) {
	if r.Status != Failed {
		return ""
	}
	messages, left := 0, 0
	for line := range strings.SplitSeq(r.Output, "\n") {
		switch {
		case left > 0 && continuation.MatchString(line):
			left--
		case messages == 0 && logLine.MatchString(line):
			messages, left = 1, maxContinuation
		case messages < maxMessages && logLine.MatchString(line):
			messages, left = messages+1, 0
		default:
			left = 0
			continue
		}
		lines += fmt.Sprintf("\n%.400s", line)
	}
	return lines
}
