package harness

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// StrictEnv makes a missing requirement fail a test instead of skipping it. The test runner sets it.
const StrictEnv = "PILLARBOX_TEST_STRICT"

// maySkip is true only for a plain `go test -short`.
func maySkip() bool { return testing.Short() && os.Getenv(StrictEnv) == "" }

// Need ends the test if a requirement is missing, which the error describes.
func Need(t testing.TB, missing error) {
	t.Helper()
	switch {
	case missing == nil:
	case maySkip():
		t.Skip(missing)
	default:
		t.Fatal(missing)
	}
}

// NeedRoot ends the test unless it runs as root.
func NeedRoot(t testing.TB) {
	t.Helper()
	Need(t, checkRoot())
}

func checkRoot() error {
	if os.Geteuid() != 0 {
		return errors.New("needs root, to mount file systems and to act as other users")
	}
	return nil
}

// checkInstalled looks for a program in PATH or, if the name has a slash, for a file.
func checkInstalled(name string) (err error) {
	if name == filepath.Base(name) {
		_, err = exec.LookPath(name)
	} else {
		_, err = os.Stat(name)
	}
	if err != nil {
		return fmt.Errorf("needs %s; run 'make test-suites-deps'", name)
	}
	return nil
}

// Requirements for Suite that test/install.sh downloads.
const (
	RealMail = "../../.cache/spam-assassin/.done"
	Azurite  = "../../.cache/azurite/.done"
)

// Main is Suite for tests that use only the base system's programs.
func Main(m *testing.M) int { return Suite(m.Run) }

// Suite runs tests that all need root. A plain `go test -short` skips them without root,
// or without one of the programs and files that they use.
func Suite(run func() int, uses ...string) int {
	if !flag.Parsed() { // a second call would undo the changes of a TestMain
		flag.Parse()
	}
	missing := checkRoot()
	for _, name := range uses {
		if missing == nil && maySkip() {
			missing = checkInstalled(name)
		}
	}
	switch {
	case missing == nil:
		return run()
	case maySkip():
		fmt.Println("SKIP: this suite", missing)
		return 0
	}
	fmt.Fprintln(os.Stderr, "FAIL: this suite", missing)
	return 1
}
