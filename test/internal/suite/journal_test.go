package suite

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestJournalResumesOnlyTheSameRun(t *testing.T) {
	path := filepath.Join(t.TempDir(), "passed")
	run := func(key string, want []string, results ...Result) {
		t.Helper()
		j, err := openJournal(path, key)
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Sorted(maps.Keys(j.passed)); !slices.Equal(got, want) {
			t.Errorf("run %s resumes after %q, want %q", key, got, want)
		}
		for _, r := range results {
			j.add(r)
		}
		if err := j.close(); err != nil {
			t.Fatal(err)
		}
	}
	run("a", nil, Result{Name: "p One", Status: Passed}, Result{Name: "p Two", Status: Failed}, Result{Name: "p Six", Status: Skipped})
	run("a", []string{"p One"}, Result{Name: "p TwoHosts", Status: Passed})
	if err := os.Truncate(path, int64(len("a\np One\np Two"))); err != nil { // a crash during the last write
		t.Fatal(err)
	}
	run("a", []string{"p One"}, Result{Name: "p Six", Status: Passed})
	run("a", []string{"p One", "p Six"})
	run("b", nil)
	run("a", nil)
}
