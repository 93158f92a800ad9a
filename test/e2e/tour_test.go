package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestTour runs the commands of the README's tour.
func TestTour(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	ok(t, "reading the README", err)
	_, tour, _ := strings.Cut(string(readme), "\n## Tour\n")
	tour, _, _ = strings.Cut(tour, "\n## ")
	// The first line stands for `make run`.
	script := "mkdir -p /mail; pillarbox mount --data /var/lib/pillarbox/store --s3 off /mail\n" +
		"trap 'pillarbox umount /mail' EXIT\n"
	for line := range strings.Lines(tour) {
		if command, indented := strings.CutPrefix(line, "    "); indented {
			script += command
		}
	}
	base := newBase(t)
	script = strings.NewReplacer("bin/pillarbox", "pillarbox", "/mail", base+"/mail", "/var/lib/pillarbox", base+"/data").Replace(script)
	path := "PATH=" + filepath.Dir(harness.Binary(t)) + ":/usr/bin:/bin"
	out := must(t, 0, "env", path, "bash", "-e", "-o", "pipefail", "-c", script)
	if !strings.Contains(out, "Subject: Hello\n\nDelivered to Pillarbox.\n") {
		t.Errorf("the tour did not print the message:\n%s", out)
	}
}
