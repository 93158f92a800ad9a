package deploy

import (
	"slices"
	"strings"
	"testing"
)

// ellipsis is a line of a console block that stands for any lines but warnings and errors.
const ellipsis = "...\n"

// abridge omits the lines of an output that the page omits. If the other lines differ, it returns the whole output.
func abridge(output, shown string) string {
	if short, ok := matchLines(slices.Collect(strings.Lines(output)), slices.Collect(strings.Lines(shown))); ok {
		return short
	}
	return output
}

func matchLines(output, shown []string) (short string, ok bool) {
	switch {
	case len(shown) == 0:
		return "", len(output) == 0
	case shown[0] == ellipsis:
		if rest, ok := matchLines(output, shown[1:]); ok {
			return ellipsis + rest, true
		}
		if len(output) > 0 && !strings.HasPrefix(output[0], "pillarbox: ") {
			return matchLines(output[1:], shown)
		}
	case len(output) > 0 && stable(output[0]) == stable(shown[0]):
		rest, ok := matchLines(output[1:], shown[1:])
		return output[0] + rest, ok
	}
	return "", false
}

func TestAbridge(t *testing.T) {
	const warning = "pillarbox: warning: one server\n"
	const output = "one\ntwo\n" + warning + "took 3s\n\nfooter\n"
	for name, c := range map[string]struct{ shown, want string }{
		"a new block":      {"", output},
		"a varying value":  {"...\n" + warning + "took 9s\n...\n", "...\n" + warning + "took 3s\n...\n"},
		"a changed line":   {"...\n" + warning + "failed\n...\n", output},
		"a hidden warning": {"one\n...\nfooter\n", output},
		"further lines":    {"...\n" + warning, output},
	} {
		if got := abridge(output, c.shown); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
