package merge

import (
	"errors"
	"path/filepath"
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

func TestFolderLevels(t *testing.T) {
	for given, want := range map[string]string{"Zurück/31.12.2026": "Zur&APw-ck 31.12.2026", "Archive.2026": "Archive 2026", ".a/b": "a b"} {
		f, err := ParseFolder(given)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(new(Plan).stored(f.names()), " "); got != want {
			t.Errorf("%q: got %q, want %q", given, got, want)
		}
	}
}

func TestFileKinds(t *testing.T) {
	for name, want := range map[string]struct{ message, control bool }{
		"cur/1700000000.P1.mx:2,S":     {message: true},
		"cur/.1700000000.P1.mx.Xa81bc": {}, // an unfinished copy by rsync
		"new/dovecot-uidlist":          {control: true},
		".Sent/courierpop3dsizelist":   {control: true},
	} {
		f := &File{Dir: &Dir{Path: filepath.Dir(name), Parent: &Dir{}}}
		if f.Name = filepath.Base(name); f.IsMessage() != want.message || f.IsControl() != want.control {
			t.Errorf("%s: message %v, control file %v", name, f.IsMessage(), f.IsControl())
		}
	}
}
