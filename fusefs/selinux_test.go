package fusefs

import (
	"strings"
	"testing"
)

func TestMountLabeled(t *testing.T) {
	for label, want := range map[string]string{
		"":                                       "fd=3",
		"u:r:t":                                  `fd=3,context="u:r:t"`,
		"u:r:t:s0:c1,c2":                         `fd=3,context="u:r:t:s0:c1,c2"`,
		`u:r:t:s0",ro`:                           "",
		"u:r:t\n":                                "",
		"u:r:" + strings.Repeat("t", maxContext): "",
	} {
		var got string
		err := mountLabeled("fd=3", label, func(data string) error { got = data; return nil })
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q: mounted with %q (%v), want %q", label, got, err, want)
		}
	}
}
