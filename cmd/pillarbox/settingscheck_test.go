package main

import (
	"fmt"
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

func TestSettingsCheckNeedsDBDir(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "pillarbox.toml")
	for table, rest := range map[string]string{"osd.disk0": "", mountTable: fmt.Sprintf("mountpoint = %q", t.TempDir())} {
		for dbDir, code := range map[string]int{t.TempDir(): exitOK, dir + "/mistyped": exitUsage, file: exitUsage} {
			write(t, file, fmt.Sprintf("[%s]\ndb-dir = %q\ndata = %q\n%s\n", table, dbDir, dir+"/data", rest))
			if _, message := expect(t, code, "settings", "check", file); code != exitOK && !strings.Contains(message, file+":2: --db-dir") {
				t.Errorf("[%s] with %s gives %q", table, dbDir, message)
			}
		}
	}
}
