package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// BinaryEnv names a pillarbox binary to test. The test runner sets it, so that
// the program is built once for all tests.
const BinaryEnv = "PILLARBOX_TEST_BINARY"

// Root is the top directory of the checkout.
func Root() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("find the module: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(out))), nil
}

// Build builds pillarbox into bin/test and returns its path.
func Build() (string, error) {
	if bin := os.Getenv(BinaryEnv); bin != "" {
		return bin, nil
	}
	root, err := Root()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(root, "bin", "test", tags, "pillarbox")
	if out, err := exec.Command("go", "build", "-ldflags=-w", "-tags", tags, "-o", bin, "pillarbox/cmd/pillarbox").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build pillarbox: %w\n%s", err, out)
	}
	return bin, nil
}

var buildOnce = sync.OnceValues(Build)

// Binary is the path of the program under test.
func Binary(t testing.TB) string {
	t.Helper()
	bin, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

// NewestRelease returns the commit of the newest release.
func NewestRelease() string { return "88bc0c86" }

// ReleasedBinary is the path of the program built from a released commit.
func ReleasedBinary(t testing.TB, commit string) string {
	t.Helper()
	root, err := Root()
	if err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(root, ".cache", "release", commit, "pillarbox")
	if _, err := os.Stat(bin); err != nil {
		t.Fatalf("release %s is not built; run `make test-upgrade`: %v", commit, err)
	}
	return bin
}
