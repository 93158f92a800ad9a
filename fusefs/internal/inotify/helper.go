package inotify

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/conn"
	"pillarbox/fusefs/internal/wire"
	"pillarbox/objstore"
)

// helperGID is the file system group ID of the helper's threads. It identifies the helper of
// a crashed process, whose thread IDs the mount does not know.
const helperGID = 1<<31 - 3

// IsFromHelper reports whether any helper has sent a request, including that of a crashed process.
func IsFromHelper(in *fuse.InHeader) bool { return in.Uid == 0 && in.Gid == helperGID }

// helperThreads is the number of system calls that the helper can make at a time.
const helperThreads = 32

// The helper first writes the list of its thread IDs, and then a helperResponse for each
// helperRequest. All messages are JSON.
type helperRequest struct {
	Thread uint32
	Order  Order
	Evict  bool // drop unused inodes from the kernel's cache instead of replaying an event
}

type helperResponse struct {
	Thread uint32
	Error  string // empty after success
	Errno  unix.Errno
}

// Helper is the main function of the process that repeats other hosts' changes.
// It executes the requests from in until in ends. The process must then exit.
func Helper(point string, in io.Reader, out io.Writer) error {
	var writing sync.Mutex
	respond := func(message any) {
		writing.Lock()
		defer writing.Unlock()
		_ = json.NewEncoder(out).Encode(message) // if the mount has exited, in ends too
	}
	threads, ids := map[uint32]chan helperRequest{}, []uint32{}
	for range helperThreads {
		requests := make(chan helperRequest, 1)
		id, err := startHelperThread(point, requests, respond)
		if err != nil {
			return err
		}
		threads[id], ids = requests, append(ids, id)
	}
	respond(ids)
	for decoder := json.NewDecoder(in); ; {
		var request helperRequest
		if err := decoder.Decode(&request); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if threads[request.Thread] == nil {
			return fmt.Errorf("request for unknown thread %d", request.Thread)
		}
		threads[request.Thread] <- request
	}
}

// startHelperThread starts a thread with its own working directory, and returns its ID.
func startHelperThread(point string, requests <-chan helperRequest, respond func(any)) (id uint32, _ error) {
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		id = uint32(unix.Gettid())
		started <- errors.Join(unix.Setfsgid(helperGID), unix.Unshare(unix.CLONE_FS))
		for request := range requests {
			var err error
			if request.Evict {
				err = conn.DropUnusedNames(point, request.Order.Dev)
			} else {
				err = repeat(point, &request.Order)
			}
			response := helperResponse{Thread: id}
			if err != nil {
				response.Error = err.Error()
				errors.As(err, &response.Errno)
			}
			respond(response)
		}
	}()
	err := <-started
	return id, err
}

// repeat makes the system call of an event. It opens inodes by handle, which works for all
// that the kernel has in memory. The working directory selects the mount for that, because
// opening the mount point would cost a request. It is reset so that the mount is not busy.
func repeat(point string, o *Order) (err error) {
	if err := unix.Chdir(point); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Chdir("/")) }()
	if dev, err := conn.Device("."); err != nil || dev != o.Dev {
		return errors.Join(fmt.Errorf("the mount is no longer at %s", point), err)
	}
	if o.Kind == objstore.Modified || o.Kind == objstore.Touched {
		return withInode(o.Ino, func(fd int) error { return touch(fd, o.Kind) })
	}
	return withInode(o.Dir, func(dir int) error {
		switch o.Kind {
		case objstore.Created:
			return create(dir, string(o.Name), o.Type)
		case objstore.Removed:
			return remove(dir, string(o.Name), o.Type)
		case objstore.Moved:
			return withInode(o.NewDir, func(newDir int) error {
				return unix.Renameat2(dir, string(o.Name), newDir, string(o.New), 0)
			})
		}
		return fmt.Errorf("event of kind %d", o.Kind)
	})
}

// withInode calls use with a path descriptor for an inode.
func withInode(ino objstore.Ino, use func(fd int) error) error {
	var fd int
	var err error
	if ino == mountRoot { // its generation is not ours
		fd, err = unix.Open("/proc/thread-self/cwd", unix.O_PATH|unix.O_CLOEXEC, 0)
	} else {
		fd, err = unix.OpenByHandleAt(unix.AT_FDCWD, fileHandle(ino), unix.O_PATH|unix.O_CLOEXEC)
	}
	if err != nil {
		return err
	}
	return errors.Join(use(fd), unix.Close(fd))
}

// touch raises IN_MODIFY by setting one timestamp, or IN_ATTRIB by setting both.
func touch(fd int, kind objstore.EventKind) error {
	times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, {Nsec: unix.UTIME_NOW}}
	if kind == objstore.Touched {
		times[0].Nsec = unix.UTIME_NOW
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd), times, 0)
}

func create(dir int, name string, typ uint32) error {
	switch typ {
	case objstore.ModeDir:
		return unix.Mkdirat(dir, name, 0)
	case objstore.ModeSymlink:
		return unix.Symlinkat("x", dir, name)
	}
	return unix.Mknodat(dir, name, typ, 0)
}

func remove(dir int, name string, typ uint32) error {
	flags := 0
	if typ == objstore.ModeDir {
		flags = unix.AT_REMOVEDIR
	}
	return unix.Unlinkat(dir, name, flags)
}

// fileHandle is the handle that the kernel's FUSE would give for an inode: type
// FILEID_INO64_GEN, node id and generation.
func fileHandle(ino objstore.Ino) unix.FileHandle {
	b := make([]byte, 12)
	binary.NativeEndian.PutUint32(b, uint32(ino>>32))
	binary.NativeEndian.PutUint32(b[4:], uint32(ino))
	binary.NativeEndian.PutUint32(b[8:], wire.Generation)
	return unix.NewFileHandle(0x81, b)
}
