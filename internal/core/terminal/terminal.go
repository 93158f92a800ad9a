// Package terminal makes user-supplied text, such as file names, safe to print.
package terminal

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote returns s unchanged if it is ordinary text in any script. It returns a Go
// string literal if s contains control characters, invalid UTF-8, line separators
// or bidirectional controls. It also quotes text that starts with a double quote,
// so that two different names never print the same.
func Quote(s string) string {
	if strings.HasPrefix(s, `"`) || !utf8.ValidString(s) || strings.ContainsFunc(s, unsafeRune) {
		return strconv.Quote(s)
	}
	return s
}

// Escape replaces the characters that Quote rejects with Go escape sequences and
// leaves the rest alone. Use it for a message that already embeds user text, such
// as an error with a path. The result is one line.
func Escape(s string) string {
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		if unsafeRune(r) || r == utf8.RuneError && n == 1 {
			q := strconv.Quote(s[:n])
			b.WriteString(q[1 : len(q)-1])
		} else {
			b.WriteString(s[:n])
		}
		s = s[n:]
	}
	return b.String()
}

func unsafeRune(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
}

// OneLine returns an error's text with its lines joined by semicolons.
func OneLine(err error) string {
	return strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}
