// Package provider starts for tests the services that outside pools can lie in, each
// on this machine, with an empty place for a pool. They end with the test.
package provider

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"pillarbox/test/harness"
)

// cached is a path below what `make test-suites-deps` leaves in .cache.
func cached(t *testing.T, path string) string {
	t.Helper()
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(root, ".cache", path)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("run `make test-suites-deps`: %v", err)
	}
	return path
}

// serve starts a daemon that ends with the test, and returns what a line of its
// output says in place of the expression's group.
func serve(t *testing.T, ready string, cmd *exec.Cmd) string {
	t.Helper()
	p, line := harness.Daemon(t, cmd), regexp.MustCompile(ready+`.*\n`)
	p.Await("the provider listens", func() bool { return line.MatchString(p.Log()) })
	return line.FindStringSubmatch(p.Log())[1]
}
