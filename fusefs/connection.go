package fusefs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/conn"
	"pillarbox/fusefs/internal/journal"
)

// Connection is the part of a mount that outlives the process that serves it.
type Connection struct {
	Device  *os.File // of /dev/fuse; a request is answered on the descriptor it was read from
	Journal *os.File // lists the open files
	Terms
}

// Terms are what the first process agreed with the kernel. They cross releases as JSON.
type Terms struct {
	Dev      uint64 `json:"dev"`  // the mount's device number
	Init     []byte `json:"init"` // the kernel's INIT request, limited to the agreed features
	MaxWrite uint32 `json:"max_write"`
}

// Close closes the descriptors. The kernel aborts the mount when the last one is closed.
func (c *Connection) Close() error { return errors.Join(c.Device.Close(), c.Journal.Close()) }

// MountFlags returns the flags of mount(2) for ReadOnly, Suid, Dev and NoExec.
func (o Options) MountFlags() (flags uintptr) {
	for flag, set := range map[uintptr]bool{unix.MS_RDONLY: o.ReadOnly, unix.MS_NOSUID: !o.Suid, unix.MS_NODEV: !o.Dev, unix.MS_NOEXEC: o.NoExec} {
		if set {
			flags |= flag
		}
	}
	return flags
}

// connect mounts the file system and answers the kernel's INIT request.
func connect(point string, o Options) (_ *Connection, err error) {
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	c := &Connection{Device: os.NewFile(uintptr(fd), "/dev/fuse")}
	if c.Journal, err = journal.Create(); err != nil {
		return nil, errors.Join(err, c.Device.Close())
	}
	// With default_permissions the kernel checks access, including supplementary groups.
	data := fmt.Sprintf("fd=%d,rootmode=%o,user_id=%d,group_id=%d,max_read=%d,default_permissions,allow_other",
		fd, unix.S_IFDIR, os.Geteuid(), os.Getegid(), maxWrite)
	mount := func(data string) error { return unix.Mount(o.Source, point, "fuse."+fsType, o.MountFlags(), data) }
	if err := mountLabeled(data, o.SELinuxContext, mount); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if c.Init, c.MaxWrite, err = conn.Negotiate(c.Device, o.serverOptions()); err == nil {
		c.Dev, err = Device(point)
	}
	if err != nil {
		return nil, errors.Join(err, unix.Unmount(point, unix.MNT_DETACH), c.Close())
	}
	return c, nil
}

// Check returns an error if this program cannot serve the connection with these options.
func (c *Connection) Check(o Options) error {
	if err := conn.CheckFeatures(c.Init, c.MaxWrite, o.withDefaults().serverOptions()); err != nil {
		return err
	}
	j, err := journal.Map(c.Journal)
	if err != nil {
		return err
	}
	return j.Unmap()
}

// disablePoll makes the kernel learn that the mount does not implement POLL. Otherwise a
// Go program that opens files in its own mount can deadlock in its runtime. go-fuse serves
// this file for that purpose.
func disablePoll(point string) error {
	fd, err := unix.Open(filepath.Join(point, ".go-fuse-epoll-hack"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.EPERM) {
		return nil // in some sandboxes
	}
	if err != nil {
		return err
	}
	_, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) // only the request matters
	return unix.Close(fd)
}
