package cluster

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// The kernel of host a has the directory under its old parent, and does not know the new one.
func TestRenameOfDirectoryThatAnotherHostHasMoved(t *testing.T) {
	c := newCluster(t, 3)
	a, _ := c.mount("a")
	b, _ := c.mount("b")
	for _, m := range []struct {
		from, to string
		races    bool
	}{
		{"/example.org/alice/x", "/example.org/alice/y/z", false},
		{"/example.org/bob/x", "/example.org/bob/y", true},
		{"/old.test", "/new.test", false},
	} {
		succeeds(t, errors.Join(os.MkdirAll(a+m.from+"/dir", 0o755), os.MkdirAll(b+m.to, 0o755)))
		dir, err := os.Open(a + m.from + "/dir")
		succeeds(t, err)
		moved := make(chan error, 1)
		go func() { moved <- unix.Rename(b+m.from+"/dir", b+m.to+"/dir"); close(moved) }()
		if !m.races {
			succeeds(t, <-moved)
		}
		harness.Eventually(t, "host a finds the new name", func() bool {
			err = unix.Rename(a+m.to+"/dir", a+m.from+"/back")
			return !m.races || !errors.Is(err, unix.ENOENT)
		})
		if err := errors.Join(err, <-moved, unix.Mkdirat(int(dir.Fd()), "sub", 0o755), dir.Close()); err != nil {
			t.Errorf("%+v: %v", m, err)
		}
	}
}
