package harness

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// WantImmutable checks that count files match a pattern, and that none can be truncated.
func WantImmutable(t testing.TB, pattern string, count int) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) != count {
		t.Fatalf("%s matches %d files (%v), want %d", pattern, len(paths), err, count)
	}
	for _, path := range paths {
		if err := os.Truncate(path, 1); !errors.Is(err, syscall.EPERM) {
			t.Fatalf("truncating %s: %v, want EPERM", path, err)
		}
	}
}

// WantExport runs 'hold export', and checks its hashes and that it has exactly these files.
func WantExport(t testing.TB, path string, want [][]byte, flags ...string) {
	t.Helper()
	check := exec.Command("sha256sum", "-c", "SHA256SUMS")
	check.Dir = filepath.Join(t.TempDir(), "export")
	Run(t, append([]string{"hold", "export", path, check.Dir}, flags...)...)
	out, err := check.CombinedOutput()
	if err != nil {
		t.Fatalf("sha256sum: %v\n%s", err, out)
	}
	var got [][]byte
	for line := range strings.Lines(string(out)) {
		body, err := os.ReadFile(filepath.Join(check.Dir, strings.TrimSuffix(line, ": OK\n")))
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, body)
	}
	slices.SortFunc(got, bytes.Compare)
	if !slices.EqualFunc(got, slices.SortedFunc(slices.Values(want), bytes.Compare), bytes.Equal) {
		t.Fatalf("the export differs from the %d expected files:\n%s", len(want), out)
	}
}
