package fusefs

import (
	"errors"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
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

func TestKeeperRefusesDescriptorsWithoutEAGAIN(t *testing.T) {
	getAttr := fuse.InHeader{Opcode: opcodeGetAttr}
	for name, c := range map[string]struct {
		request []byte
		want    unix.Errno
	}{
		"stat": {encode(&fuse.GetAttrIn{InHeader: getAttr}), unix.EAGAIN},
		"read": {encode(&fuse.GetAttrIn{InHeader: getAttr, Flags_: fuse.FUSE_GETATTR_FH}), unix.ESTALE},
		"lock": {encode(&fuse.InHeader{Opcode: opcodeSetLk}), unix.ESTALE},
	} {
		if got := refusal(c.request); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
