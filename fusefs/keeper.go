package fusefs

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Keeper holds a Connection open while no process serves it. Calls into the mount
// then wait, until another process serves it or the Keeper refuses them.
type Keeper struct {
	Connection
	own      *os.File      // another descriptor of the connection, for refusing
	refusing chan struct{} // closed when the refusing goroutine has ended; nil if there is none
	releases [][]byte
}

// From linux/fuse.h.
const (
	ioctlClone = 0x8004e500

	opcodeForget      = 2
	opcodeGetAttr     = 3
	opcodeRead        = 15
	opcodeWrite       = 16
	opcodeRelease     = 18
	opcodeReadDir     = 28
	opcodeGetLk       = 31
	opcodeSetLk       = 32
	opcodeSetLkWait   = 33
	opcodeInterrupt   = 36
	opcodeBatchForget = 42
	opcodeFallocate   = 43
	opcodeReadDirPlus = 44
	opcodeLseek       = 46
	opcodeCopyRange   = 47
	opcodeCopyRange64 = 53
)

// Keep takes ownership of a connection.
func Keep(c Connection) (_ *Keeper, err error) {
	k := &Keeper{Connection: c}
	if k.own, err = cloneDevice(c.Device, unix.O_NONBLOCK); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return k, nil
}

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
	_, err := k.own.Write(encode(&fuse.OutHeader{Length: outHeaderSize, Status: -fuse.NOTIFY_RESEND}))
	return err == nil
}

// ReplaceDevice closes the descriptor of a crashed process. Requests that it has read
// fail with ECONNABORTED, unless Resend has saved them.
func (k *Keeper) ReplaceDevice() error {
	device, err := cloneDevice(k.own, 0)
	if err != nil {
		return err
	}
	device, k.Device = k.Device, device
	return device.Close()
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
		buf := make([]byte, int(k.MaxWrite)+2*unix.Getpagesize())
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
	in, errno := decode[fuse.InHeader](request), refusal(request)
	switch in.Opcode {
	case opcodeForget, opcodeBatchForget, opcodeInterrupt:
		return
	case opcodeRelease:
		k.releases, errno = append(k.releases, slices.Clone(request)), 0
	}
	_, _ = k.own.Write(errorReply(in.Unique, errno)) // fails if the request was aborted
}

// refusal returns the temporary error for a request. From I/O on a descriptor, programs take EAGAIN
// for "no data yet" or for another process's lock.
func refusal(request []byte) unix.Errno {
	switch decode[fuse.InHeader](request).Opcode {
	case opcodeRead, opcodeWrite, opcodeReadDir, opcodeReadDirPlus, opcodeLseek, opcodeFallocate,
		opcodeCopyRange, opcodeCopyRange64, opcodeGetLk, opcodeSetLk, opcodeSetLkWait:
		return unix.ESTALE
	case opcodeGetAttr:
		if in := decode[fuse.GetAttrIn](request); in.Flags()&fuse.FUSE_GETATTR_FH != 0 {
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

// Unmounted reports whether the kernel has ended the connection.
func (k *Keeper) Unmounted() bool { return k.Ended() }

// Close ends the connection, unless another process still has it.
func (k *Keeper) Close() error {
	k.StopRefusing()
	return errors.Join(k.own.Close(), k.Connection.Close())
}
