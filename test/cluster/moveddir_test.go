package cluster

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
		before := modTime(t, a+m.from)
		moved := make(chan error, 1)
		go func() { moved <- unix.Rename(b+m.from+"/dir", b+m.to+"/dir"); close(moved) }()
		if !m.races {
			succeeds(t, <-moved)
		}
		// Without a pause, the rename falls between the move's invalidation and its replay. An earlier
		// one can fail with ESTALE; see the limits in docs/design/fuse.md.
		for start := time.Now(); modTime(t, a+m.from).Equal(before); {
			if time.Since(start) > time.Minute {
				t.Fatalf("%+v: host a does not see the move", m)
			}
		}
		err = os.NewSyscallError("rename on host a", unix.Rename(a+m.to+"/dir", a+m.from+"/back"))
		if err := errors.Join(err, <-moved, os.NewSyscallError("mkdirat", unix.Mkdirat(int(dir.Fd()), "sub", 0o755)), dir.Close()); err != nil {
			t.Errorf("%+v: %v", m, err)
		}
	}
}

func modTime(t *testing.T, path string) time.Time {
	st, err := os.Stat(path)
	succeeds(t, err)
	return st.ModTime()
}
