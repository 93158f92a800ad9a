package deploy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

const cgroupPrefix = "pillarbox-test-"

// newCgroup creates a cgroup below the test's own, and returns its descriptor. It
// also removes the cgroups of tests that were killed.
func newCgroup(t *testing.T) int {
	t.Helper()
	parent := ownCgroup(t)
	others, err := filepath.Glob(filepath.Join(parent, cgroupPrefix+"*"))
	must(t, err)
	for _, dir := range others {
		var owner int
		if _, err := fmt.Sscanf(filepath.Base(dir), cgroupPrefix+"%d-", &owner); err == nil && errors.Is(unix.Kill(owner, 0), unix.ESRCH) {
			_ = removeCgroup(dir) // another test may be removing it too
		}
	}
	dir, err := os.MkdirTemp(parent, fmt.Sprintf("%s%d-", cgroupPrefix, os.Getpid()))
	must(t, err)
	t.Cleanup(func() { harness.Eventually(t, "remove "+dir, func() bool { return removeCgroup(dir) == nil }) })
	must(t, os.Chmod(dir, 0o755))
	fd, err := unix.Open(dir, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Close(fd)) })
	return fd
}

func ownCgroup(t *testing.T) string {
	t.Helper()
	groups, err := os.ReadFile("/proc/self/cgroup")
	must(t, err)
	_, own, _ := strings.Cut("\n"+string(groups), "\n0::")
	own, _, _ = strings.Cut(own, "\n")
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		var st unix.Statfs_t
		if unix.Statfs(root, &st) == nil && st.Type == unix.CGROUP2_SUPER_MAGIC {
			return filepath.Join(root, own)
		}
	}
	t.Fatal("test hosts need cgroup v2")
	return ""
}

func removeCgroup(root string) error {
	var dirs []string
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			dirs = append(dirs, path)
		}
		return err
	})
	for _, dir := range slices.Backward(dirs) {
		err = errors.Join(err, unix.Rmdir(dir))
	}
	return err
}
