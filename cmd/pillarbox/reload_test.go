package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The worker of a background mount runs in another directory than the command that started it.
func TestReloadBackgroundMountWithRelativePaths(t *testing.T) {
	data, point := place(t)
	t.Chdir(filepath.Dir(data))
	expect(t, exitOK, "key", "create", "--key-file", "keys")
	settings := fmt.Sprintf("[mount]\ndata = %q\ns3 = 'off'\n", data)
	write(t, "settings", settings)
	expect(t, exitOK, "mount", "--settings", "settings", "--key-file", "keys", "--encrypt", "mail box")
	name := filepath.Join(point, "example.org/alice/mail")
	write(t, name, "hello")
	if out, _ := expect(t, exitOK, "reload", "mail box"); !strings.Contains(out, "file operations waited") {
		t.Errorf("reload printed %q", out)
	}
	if _, stderr := expect(t, exitFailure, "reload", "--binary", "keys", point); !strings.Contains(stderr, "permission denied") {
		t.Errorf("reload with a file that is not a program: %s", stderr)
	}
	write(t, "settings", settings+"bogus = 1")
	if _, stderr := expect(t, exitFailure, "reload", point); !strings.Contains(stderr, "settings:4: unknown key") {
		t.Errorf("reload with an unknown key: %s", stderr)
	}
	expect(t, exitUsage, "reload", "--settings", "settings", point)
	write(t, "settings", settings+"options = 'noexec'")
	if _, stderr := expect(t, exitOK, "reload", point); !strings.Contains(stderr, "only at the next mount") {
		t.Errorf("reload with noexec: %q", stderr)
	}
	if got := read(t, name); got != "hello" {
		t.Errorf("read %q", got)
	}
	expect(t, exitOK, "umount", point)
	expect(t, exitInUse, "reload", point)
	expect(t, exitUsage, "reload")
	if left, _ := filepath.Glob(filepath.Join(data, "*.sock")); len(left) > 0 {
		t.Errorf("sockets remain: %v", left)
	}
	if log, err := os.ReadFile(filepath.Join(data, "log/pillarbox.log")); err != nil || strings.Count(string(log), "msg=reloaded") != 2 {
		t.Errorf("the log (%v):\n%s", err, log)
	}
}

func TestReloadWarnsOfMissingKeyFile(t *testing.T) {
	data, point := place(t)
	keys, file := data+".keys", data+".toml"
	expect(t, exitOK, "key", "create", "--key-file", keys)
	settings := fmt.Sprintf("[mount]\ndata = %q\ns3 = 'off'\n", data)
	write(t, file, settings+fmt.Sprintf("key-file = %q\nencrypt = true", keys))
	expect(t, exitOK, "mount", "--settings", file, point)
	if _, stderr := expect(t, exitOK, "reload", point); stderr != "" {
		t.Errorf("reload with the key file: %q", stderr)
	}
	write(t, file, settings)
	if _, stderr := expect(t, exitOK, "reload", point); !strings.Contains(stderr, "without --key-file") {
		t.Errorf("reload without the key file: %q", stderr)
	}
	expect(t, exitOK, "umount", point)
}
