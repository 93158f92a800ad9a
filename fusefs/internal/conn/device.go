package conn

import (
	"errors"
	"fmt"
	"os"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/wire"
)

// Negotiate answers the kernel's INIT request. It returns that request, limited to the agreed features.
func Negotiate(device *os.File, o Options) (init []byte, maxWrite uint32, _ error) {
	request := make([]byte, unix.Getpagesize()*2)
	n, err := device.Read(request)
	if err != nil {
		return nil, 0, fmt.Errorf("read the FUSE INIT request: %w", err)
	}
	reply, agreed, err := dryInit(request[:n], o)
	if err != nil {
		return nil, 0, err
	}
	if _, err := device.Write(reply); err != nil {
		return nil, 0, fmt.Errorf("answer the FUSE INIT request: %w", err)
	}
	in := wire.Decode[fuse.InitIn](request[:n])
	// Every release serves both kinds of listing, and older ones would refuse a reload with this flag.
	in.Flags, in.Flags2 = agreed.Flags&^fuse.CAP_READDIRPLUS_AUTO, agreed.Flags2
	return wire.Encode(in), agreed.MaxWrite, nil
}

// dryInit returns go-fuse's reply to an INIT request.
func dryInit(request []byte, o Options) (reply []byte, agreed *fuse.InitOut, err error) {
	s, err := newServer(fuse.NewDefaultRawFileSystem(), request, o)
	if err != nil {
		return nil, nil, err
	}
	s.discard()
	return s.initReply, wire.Decode[fuse.InitOut](s.initReply[wire.OutHeaderSize:]), nil
}

// CheckFeatures returns an error if these options cannot serve the results of an earlier Negotiate.
func CheckFeatures(init []byte, maxWrite uint32, o Options) error {
	_, offered, err := dryInit(init, o)
	if err != nil {
		return err
	}
	if in := wire.Decode[fuse.InitIn](init); offered.Flags64() != in.Flags64() || offered.MaxWrite < maxWrite {
		return fmt.Errorf("the mount uses FUSE features %#x, but this program supports only %#x of them; unmount and mount again", in.Flags64(), offered.Flags64())
	}
	return nil
}

// Ended reports whether the kernel has ended a connection, or its descriptor is closed.
func Ended(file *os.File) bool {
	device, err := file.SyscallConn()
	if err != nil {
		return true
	}
	ended := true // if the descriptor is closed
	_ = device.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd)}}
		_, err := unix.Poll(fds, 0)
		for errors.Is(err, unix.EINTR) {
			_, err = unix.Poll(fds, 0)
		}
		ended = fds[0].Revents&unix.POLLERR != 0
	})
	return ended
}

// Device returns a mount's device number, without a request to the mount.
func Device(point string) (uint64, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, point, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st); err != nil {
		return 0, err
	}
	return unix.Mkdev(st.Dev_major, st.Dev_minor), nil
}

// DropUnusedNames reconfigures the mount without a change, which empties its dentry cache.
func DropUnusedNames(point string, dev uint64) error {
	if found, err := Device(point); err != nil || found != dev {
		return errors.Join(fmt.Errorf("the mount is no longer at %s", point), err)
	}
	fd, err := unix.Fspick(unix.AT_FDCWD, point, unix.FSPICK_CLOEXEC)
	if err != nil {
		return err
	}
	return errors.Join(unix.FsconfigReconfigure(fd), unix.Close(fd))
}
