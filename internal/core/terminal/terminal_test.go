package terminal

import (
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestQuoteAndEscape(t *testing.T) {
	for _, c := range []struct{ in, quoted, escaped string }{
		{"", "", ""},
		{`cur/1.M2:2,S a\b "c"`, `cur/1.M2:2,S a\b "c"`, `cur/1.M2:2,S a\b "c"`},
		{"Entwürfe/受信箱/שלום\u00a0\ufffd", "Entwürfe/受信箱/שלום\u00a0\ufffd", "Entwürfe/受信箱/שלום\u00a0\ufffd"},
		{"ü\nb\t", `"ü\nb\t"`, `ü\nb\t`},
		{"\x1b[2J\x7f", `"\x1b[2J\x7f"`, `\x1b[2J\x7f`},
		{"a\u009bb", `"a\u009bb"`, `a\u009bb`},
		{"a\xffb", `"a\xffb"`, `a\xffb`},
		{"a\u202eb\u2066\u2028", `"a\u202eb\u2066\u2028"`, `a\u202eb\u2066\u2028`},
		{`"a\nb"`, `"\"a\\nb\""`, `"a\nb"`},
	} {
		if got := Quote(c.in); got != c.quoted {
			t.Errorf("Quote(%q) = %q, want %q", c.in, got, c.quoted)
		}
		if got := Escape(c.in); got != c.escaped {
			t.Errorf("Escape(%q) = %q, want %q", c.in, got, c.escaped)
		}
	}
}

func FuzzQuote(f *testing.F) {
	f.Add("a\n\xff\u202e\"")
	f.Fuzz(func(t *testing.T, s string) {
		for _, out := range []string{Quote(s), Escape(s)} {
			if !utf8.ValidString(out) || strings.ContainsFunc(out, unsafeRune) {
				t.Fatalf("%q prints as %q", s, out)
			}
		}
		if q := Quote(s); q != s {
			if back, err := strconv.Unquote(q); err != nil || back != s {
				t.Fatalf("%s unquotes to %q, %v; want %q", q, back, err, s)
			}
		}
	})
}
