package e2e

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	logProcess     = regexp.MustCompile(`\)<\d+>`)
	deadMountError = regexp.MustCompile(`Error: .*(Transport endpoint is not connected|Software caused connection abort)`)
	abortLine      = regexp.MustCompile(`Panic: .*assertion failed|Fatal: master: .* killed with signal 6 `)
	sigbusLine     = regexp.MustCompile(`(?m)^.*Fatal: master: .* killed with signal 7 .*`)
)

// logDuring returns the text that Dovecot logs while fn runs.
func (d *dovecot) logDuring(t *testing.T, fn func()) string {
	t.Helper()
	before, err := os.ReadFile(d.log)
	ok(t, "reading Dovecot's log", err)
	fn()
	after, err := os.ReadFile(d.log)
	ok(t, "reading Dovecot's log", err)
	return string(after[len(before):])
}

// deadMountCrashes returns the lines about crashes that a dead mount explains. Dovecot 2.3 fails
// one of several assertions after an error in the middle of a transaction. A page fault raises SIGBUS.
func deadMountCrashes(log string) []string {
	return append(linesAfter(log, deadMountError, abortLine), sigbusLine.FindAllString(log, -1)...)
}

// discardedAppends returns the complaints of processes that lost their lock on an index log, and with
// it their append. Such a process can no longer write, so the stored log stays intact. If the append
// was refused, Dovecot keeps the tail offset that it had already advanced in memory.
func discardedAppends(log string) []string {
	const failed = `\(\) failed with file \S+/dovecot.index.log: Stale file handle`
	return slices.Concat(
		linesAfter(log, regexp.MustCompile(`pwrite`+failed), regexp.MustCompile(`file size shrank`)),
		linesAfter(log, regexp.MustCompile(`write_full`+failed), regexp.MustCompile(`Invalid offset: .*min_file_offset`)))
}

// kicks returns the text that Dovecot logs for each process that a mount says it has kicked.
func kicks(mountLog string) (texts []string) {
	for _, m := range regexp.MustCompile(`may no longer change this account" pid=(\d+)`).FindAllStringSubmatch(mountLog, -1) {
		texts = append(texts, "child "+m[1]+" killed with signal 9")
	}
	return texts
}

// linesAfter returns the lines that match effect, if the same process has logged cause before.
func linesAfter(log string, cause, effect *regexp.Regexp) (lines []string) {
	affected := map[string]bool{}
	for line := range strings.SplitSeq(log, "\n") {
		if process := logProcess.FindString(line); process != "" && cause.MatchString(line) {
			affected[process] = true
		} else if affected[process] && effect.MatchString(line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// slowOr extends slow by the given log lines.
func slowOr(lines []string) *regexp.Regexp {
	patterns := []string{slow.String()}
	for _, line := range lines {
		patterns = append(patterns, regexp.QuoteMeta(line))
	}
	return regexp.MustCompile(strings.Join(patterns, "|"))
}

func TestDeadMountCrashes(t *testing.T) {
	log := []string{
		"lmtp(u)<1><a>: Error: close() failed: Transport endpoint is not connected",
		"lmtp(u)<1><a>: Error: Corrupted index cache file",
		"lmtp(u)<2><b>: Error: close() failed: Input/output error",
		"lmtp(u)<2><b>: Panic: file maildir-save.c: assertion failed: (first_uid != 0)",
		"lmtp(u)<1><a>: Panic: file maildir-save.c: assertion failed: (first_uid != 0)",
		"lmtp(u)<1><a>: Fatal: master: service(lmtp): child 1 killed with signal 6 (core dumped)",
		"imap(u)<3><c>: Fatal: master: service(imap): child 3 killed with signal 7 (core dumped)",
	}
	expected := slowOr(deadMountCrashes(strings.Join(log, "\n")))
	if left := slices.DeleteFunc(slices.Clone(log), expected.MatchString); !slices.Equal(left, log[:4]) {
		t.Errorf("the unexplained lines are %q, want %q", left, log[:4])
	}
}
