package dashboard

import (
	"fmt"
	"html/template"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	words "pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
)

func templateFuncs() template.FuncMap {
	return template.FuncMap{
		// The templates escape HTML. These three also reveal control characters and
		// bidirectional overrides, with which a name could pose as another.
		"name":    terminal.Quote,
		"text":    terminal.Escape,
		"failure": func(err error) string { return sentence(terminal.Escape(terminal.OneLine(err))) },

		"size":      humanize.IBytes,
		"change":    change,
		"number":    func(n uint64) string { return humanize.Comma(int64(n)) },
		"plural":    plural,
		"sentence":  sentence,
		"spans":     spans,
		"timestamp": timestamp,
		"latency":   units.ShortTime,
		"roughly":   roughly,
		"ago":       func(t time.Time) string { return ago(t, time.Now()) },
		"ratio":     func(r float64) string { return strconv.FormatFloat(r, 'f', 2, 64) },
	}
}

func plural(n int, noun string) string {
	return humanize.Comma(int64(n)) + " " + words.Word(n, noun, noun+"s")
}

// change prints a difference of sizes with its sign.
func change(bytes int64) string {
	switch {
	case bytes < 0:
		return "−" + humanize.IBytes(uint64(-bytes))
	case bytes > 0:
		return "+" + humanize.IBytes(uint64(bytes))
	}
	return "0 B"
}

// sentence capitalizes the first letter.
func sentence(s string) string {
	first, n := utf8.DecodeRuneInString(s)
	if !unicode.IsLower(first) {
		return s
	}
	return string(unicode.ToUpper(first)) + s[n:]
}

type span struct {
	Text string
	Code bool
}

// spans splits a text at its backquotes.
func spans(s string) (list []span) {
	for i, text := range strings.Split(s, "`") {
		list = append(list, span{text, i%2 == 1})
	}
	return list
}

func timestamp(t time.Time) string { return t.Local().Format("2006-01-02 15:04 MST") }

// roughly prints a duration in its largest unit that gives at least 2.
func roughly(d time.Duration) string {
	for _, unit := range []struct {
		name string
		size time.Duration
	}{{"year", 365 * day}, {"month", 30 * day}, {"day", day}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if d >= 2*unit.size {
			return plural(int(d.Round(unit.size)/unit.size), unit.name)
		}
	}
	return plural(int(d/time.Second), "second")
}

func ago(t, now time.Time) string {
	switch age := now.Sub(t); {
	case age < -time.Minute:
		return roughly(-age) + " in the future"
	case age < time.Minute:
		return "Just now"
	default:
		return roughly(age) + " ago"
	}
}

// exactSize prints a size that parses back to the same number, or "" for 0.
func exactSize(n uint64) string {
	if n == 0 {
		return ""
	}
	for _, unit := range []struct {
		name string
		size uint64
	}{{"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}} {
		if n%unit.size == 0 {
			return fmt.Sprint(n/unit.size, " ", unit.name)
		}
	}
	return strconv.FormatUint(n, 10) + " B"
}
