package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestSettingsCheckCommand(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pillarbox.toml")
	write(t, file, "[osd.disk0]\ndata = \"/srv/disk0\"\n")
	if out, _ := expect(t, exitOK, "settings", "check", "--format", "json", file); !strings.Contains(out, `"valid": true`) {
		t.Errorf("a valid file gives %q", out)
	}
	write(t, file, "[osd.disk0]\ndta = \"/srv/disk0\"\n")
	if _, message := expect(t, exitUsage, "settings", "check", file); !strings.Contains(message, file+":2") || !strings.Contains(message, "dta") {
		t.Errorf("an unknown key gives %q", message)
	}
}
