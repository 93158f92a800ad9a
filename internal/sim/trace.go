package sim

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

type eventKind int

const (
	faultEvent eventKind = iota // also the phases of a run
	opEvent
	logEvent
)

// shown is how many of the last operations and log lines a failure prints.
const shown = 15

type event struct {
	kind eventKind
	line string
}

// trace records what happens in a run. It is safe for concurrent use.
type trace struct {
	live io.Writer // receives every event; may be nil

	mu     sync.Mutex
	start  time.Time
	events []event
	counts map[string]int
}

func (t *trace) add(kind eventKind, format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	line := fmt.Sprintf("%10.4f %s\n", time.Since(t.start).Seconds(), strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; "))
	t.events = append(t.events, event{kind, line})
	if t.live != nil {
		_, _ = io.WriteString(t.live, line) // a closed terminal must not fail the run
	}
}

// count notes that the run has reached something.
func (t *trace) count(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[what]++
}

func (t *trace) counted() map[string]int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counts)
}

// excerpt returns all faults, the last operations on a subject, and the last log lines.
func (t *trace) excerpt(subject string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var lines []string
	seen := map[eventKind]int{}
	for _, e := range slices.Backward(t.events) {
		if e.kind == opEvent && !strings.Contains(e.line, subject) {
			continue
		}
		if seen[e.kind]++; e.kind == faultEvent || seen[e.kind] <= shown {
			lines = append(lines, e.line)
		}
	}
	slices.Reverse(lines)
	return strings.Join(lines, "")
}

// logger returns a node's log, which becomes part of the trace.
func (t *trace) logger(node string) *slog.Logger {
	return slog.New(slog.NewTextHandler(logWriter{t, node}, &slog.HandlerOptions{
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		},
	}))
}

type logWriter struct {
	trace *trace
	node  string
}

func (w logWriter) Write(line []byte) (int, error) {
	w.trace.add(logEvent, "  %s: %s", w.node, bytes.TrimSpace(line))
	return len(line), nil
}
