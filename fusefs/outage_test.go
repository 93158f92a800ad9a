package fusefs

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

// Python takes EAGAIN from a read for the end of the data, and Postfix bounces mail at EIO.
func TestDescriptorErrorsInOutage(t *testing.T) {
	m := mountStalling(t)
	for _, c := range []struct {
		name  string
		flags int
		call  func(fd int) error
		want  error
	}{
		{"read", unix.O_RDONLY, func(fd int) error { _, err := unix.Read(fd, make([]byte, 100)); return err }, unix.EIO},
		{"seek", unix.O_WRONLY, func(fd int) error { _, err := unix.Seek(fd, 0, unix.SEEK_END); return err }, unix.ESTALE},
		{"fstat", unix.O_WRONLY, func(fd int) error { return unix.Fstat(fd, &unix.Stat_t{}) }, unix.EAGAIN},
	} {
		fd, err := unix.Open(m.at("alice/new/old"), c.flags|unix.O_CLOEXEC, 0)
		m.check(err)
		p := m.stall("account", func() error { return c.call(fd) })
		m.ask("fail outage")
		if err := m.result(c.name, p); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
		m.check(unix.Close(fd))
	}
}
