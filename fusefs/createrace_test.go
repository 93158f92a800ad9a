package fusefs

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// Another host creates a file of root, with three bytes and mode 0644, after the kernel's lookup.
func TestCreateLosesRace(t *testing.T) {
	m := mountStalling(t)
	m.check(os.Chmod(m.at("alice"), 0o777))
	home, err := os.Open(m.at("alice"))
	m.check(err)
	defer func() { m.check(home.Close()) }()
	for i, c := range []struct {
		uid, flags int
		size       int64
		want       error
	}{
		{0, unix.O_RDWR, 3, nil},
		{0, unix.O_RDWR | unix.O_TRUNC, 0, nil},
		{0, unix.O_RDWR | unix.O_EXCL, 3, unix.EEXIST},
		{5000, unix.O_RDONLY, 3, nil},
		{5000, unix.O_RDWR | unix.O_TRUNC, 3, unix.EACCES},
	} {
		for _, stalls := range []bool{false, true} {
			name, before := fmt.Sprint(racedPrefix, i, stalls), m.ask("restarts")
			p := m.stall("before change", func() error {
				if err := unix.Setfsuid(c.uid); err != nil {
					return err
				}
				fd, err := unix.Openat(int(home.Fd()), name, unix.O_CREAT|unix.O_CLOEXEC|c.flags, 0o600)
				if err != nil {
					return err
				}
				return unix.Close(fd)
			})
			harness.Eventually(t, "the call restarts", func() bool { return !stalls || m.ask("restarts") != before })
			m.ask("release")
			err := m.result("open", p)
			var st unix.Stat_t
			m.check(unix.Stat(m.at("alice", name), &st))
			if !errors.Is(err, c.want) || st.Size != c.size {
				t.Errorf("%+v, stalled %t: got %v and size %d", c, stalls, err, st.Size)
			}
		}
	}
	m.awaitAnswer("idle", "true")
}
