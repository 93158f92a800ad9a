package conn

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/wire"
)

// Keeper holds a connection open while no process serves it. Calls into the mount
// then wait, until another process serves it or the Keeper refuses them.
type Keeper struct {
	maxWrite uint32
	own      *os.File      // another descriptor of the connection, for refusing
	refusing chan struct{} // closed when the refusing goroutine has ended; nil if there is none
	releases [][]byte
}

// NewKeeper opens its own descriptor of a device's connection.
func NewKeeper(device *os.File, maxWrite uint32) (*Keeper, error) {
	own, err := cloneDevice(device, unix.O_NONBLOCK)
	if err != nil {
		return nil, err
	}
	return &Keeper{own: own, maxWrite: maxWrite}, nil
}

// NewDevice returns a descriptor for the next process.
func (k *Keeper) NewDevice() (*os.File, error) { return cloneDevice(k.own, 0) }

// Close closes the Keeper's own descriptor.
func (k *Keeper) Close() error {
	k.StopRefusing()
	return k.own.Close()
}

// ioctlClone is FUSE_DEV_IOC_CLONE.
const ioctlClone = 0x8004e500

// cloneDevice opens another descriptor of a connection.
func cloneDevice(device *os.File, flags int) (*os.File, error) {
	conn, err := device.SyscallConn()
	if err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC|flags, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/fuse: %w", err)
	}
	var errno unix.Errno
	err = conn.Control(func(original uintptr) {
		number := uint32(original)
		_, _, errno = unix.Syscall(unix.SYS_IOCTL, uintptr(fd), ioctlClone, uintptr(unsafe.Pointer(&number)))
	})
	if err == nil && errno != 0 {
		err = errno
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("clone the FUSE connection: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "/dev/fuse"), nil
}

// Resend puts the requests that a crashed process has read back into the kernel's queue. It
// reports false if the kernel is older than Linux 6.9.
func (k *Keeper) Resend() bool {
	_, err := k.own.Write(wire.Encode(&fuse.OutHeader{Length: wire.OutHeaderSize, Status: -fuse.NOTIFY_RESEND}))
	return err == nil
}

// Refuse answers all requests with a temporary error, until StopRefusing.
func (k *Keeper) Refuse() {
	if k.refusing != nil {
		return
	}
	done := make(chan struct{})
	k.refusing = done
	_ = k.own.SetReadDeadline(time.Time{}) // a failure shows in the read
	go func() {
		defer close(done)
		buf := make([]byte, int(k.maxWrite)+2*unix.Getpagesize())
		for {
			n, err := k.own.Read(buf)
			if err == nil {
				k.refuse(buf[:n])
			} else if !errors.Is(err, unix.ENOENT) { // which is an interrupted request
				return
			}
		}
	}()
}

func (k *Keeper) refuse(request []byte) {
	in, errno := wire.Decode[fuse.InHeader](request), refusal(request)
	switch in.Opcode {
	case wire.OpForget, wire.OpBatchForget, wire.OpInterrupt:
		return
	case wire.OpRelease:
		k.releases, errno = append(k.releases, slices.Clone(request)), 0
	}
	_, _ = k.own.Write(wire.ErrorReply(in.Unique, errno)) // fails if the request was aborted
}

// refusal returns the temporary error for a request. From I/O on a descriptor, programs take EAGAIN
// for "no data yet" or for another process's lock.
func refusal(request []byte) unix.Errno {
	switch wire.Decode[fuse.InHeader](request).Opcode {
	case wire.OpRead, wire.OpWrite, wire.OpReadDir, wire.OpReadDirPlus, wire.OpLseek, wire.OpFallocate,
		wire.OpCopyRange, wire.OpCopyRange64, wire.OpGetLk, wire.OpSetLk, wire.OpSetLkWait:
		return unix.ESTALE
	case wire.OpGetAttr:
		if in := wire.Decode[fuse.GetAttrIn](request); in.Flags()&fuse.FUSE_GETATTR_FH != 0 {
			return unix.ESTALE
		}
	}
	return unix.EAGAIN
}

// StopRefusing returns the requests that the next process must execute to release the
// files that were closed meanwhile.
func (k *Keeper) StopRefusing() (requests [][]byte) {
	if k.refusing != nil {
		_ = k.own.SetReadDeadline(time.Now())
		<-k.refusing
	}
	requests, k.releases, k.refusing = k.releases, nil, nil
	return requests
}
