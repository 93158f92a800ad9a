package trash

import (
	"errors"
	"strings"
	"testing"

	"pillarbox/objstore/fault"
)

func TestParseFolder(t *testing.T) {
	for given, want := range map[string]string{
		"Restored": ".Restored", ".Restored": ".Restored", "Archive/2026": ".Archive.2026", "inbox": ".",
		"Gelöscht": ".Gel&APY-scht", "R&D": ".R&-D",
		"": "", "..": "", "../bob": "", "a//b": "", "a\nb": "", strings.Repeat("x", 255): "",
	} {
		if f, err := ParseFolder(given); f.name != want || errors.Is(err, fault.Usage) != (want == "") {
			t.Errorf("%q: got %q, want %q: %v", given, f.name, want, err)
		}
	}
}
