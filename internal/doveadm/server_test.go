package doveadm

import (
	"strings"
	"testing"
)

func FuzzParseSettings(f *testing.F) {
	for text, want := range map[string]bool{
		"  mail_crypt_global_private_key = # hidden": true, "crypt_global_private_key main {": true, "crypt_global_private_key = ": false,
	} {
		text += "\nbase_dir = /run/a b\n"
		if dir, keys := parseSettings(text); dir != "/run/a b" || keys != want {
			f.Errorf("%q: got %q and %v", text, dir, keys)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if dir, _ := parseSettings(text); !strings.Contains(text, dir) || strings.Contains(dir, "\n") {
			t.Errorf("the directory is %q", dir)
		}
	})
}
