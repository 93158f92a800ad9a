package disks

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	serverName = "pillarbox-test-disk"
	deviceFile = "disk"
)

// Init must be called first in TestMain. It does not return in the server of a disk. The
// server is a separate process, because a process that waits for its own disk cannot be killed.
func Init() {
	if os.Args[0] == serverName {
		fmt.Fprintln(os.Stderr, "disk model:", serve(os.Args[1], os.Args[2], os.Args[3]))
		os.Exit(1)
	}
}

// serve mounts a device in dir. It then reads a Timing or null from each line of its input,
// and responds with the Counts.
func serve(image, changesFile, dir string) error {
	base, err := os.Open(image)
	if err != nil {
		return err
	}
	changes, err := os.Create(changesFile)
	if err != nil {
		return err
	}
	d, root, hour := &device{data: newOverlay(base, changes, imageSize)}, &fs.Inode{}, time.Hour
	_, err = fs.Mount(dir, root, &fs.Options{
		AttrTimeout:  &hour,
		MountOptions: fuse.MountOptions{DirectMount: true, MaxWrite: 1 << 20, DisableXAttrs: true},
		OnAdd: func(ctx context.Context) {
			root.AddChild(deviceFile, root.NewPersistentInode(ctx, d, fs.StableAttr{}), false)
		},
	})
	for in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); err == nil; {
		var timing *Timing
		if err = in.Decode(&timing); err == nil {
			err = out.Encode(d.control(timing))
		}
	}
	return err
}

// device is the FUSE file below a loop device.
type device struct {
	fs.Inode

	mu    sync.Mutex
	model model
	data  *overlay
}

func (d *device) control(timing *Timing) Counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	if timing != nil {
		d.model.timing = *timing
	}
	return d.model.counts
}

func (d *device) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, imageSize
	return 0
}

func (d *device) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (d *device) Read(_ context.Context, _ fs.FileHandle, buf []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	d.mu.Lock()
	end, err := d.model.read(time.Now(), off, int64(len(buf))), d.data.read(buf, off)
	d.mu.Unlock()
	sleepUntil(end)
	return fuse.ReadResultData(buf), fs.ToErrno(err)
}

func (d *device) Write(_ context.Context, _ fs.FileHandle, data []byte, off int64) (uint32, syscall.Errno) {
	d.mu.Lock()
	end, err := d.model.write(time.Now(), off, int64(len(data))), d.data.write(data, off)
	d.mu.Unlock()
	sleepUntil(end)
	return uint32(len(data)), fs.ToErrno(err)
}

func (d *device) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	d.mu.Lock()
	end := d.model.flush(time.Now())
	d.mu.Unlock()
	sleepUntil(end)
	return 0
}

// sleepUntil leaves a short delay to the next request, because short sleeps overshoot.
func sleepUntil(end time.Time) {
	if wait := time.Until(end); wait > time.Millisecond {
		time.Sleep(wait)
	}
}
