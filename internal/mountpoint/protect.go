package mountpoint

import "golang.org/x/sys/unix"

// immutableFlag is FS_IMMUTABLE_FL.
const immutableFlag = 0x10

// Protect makes a bare mount point immutable, so that not even root delivers mail into it.
func Protect(point string) error {
	fd, err := unix.Open(point, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags|immutableFlag))
}
