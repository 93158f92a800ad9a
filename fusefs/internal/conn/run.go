package conn

import (
	"context"
	"os"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/wire"
)

// run is one period of serving, from a start or Resume to a pause or the unmount.
type run struct {
	fuse.RawFileSystem
	waitForLock LockFunc
	server      *server
	device      *os.File

	locking  context.Context // ends lock waits when the run stops
	endLocks context.CancelFunc
	served   context.Context // ends when go-fuse has returned
	stopped  chan struct{}   // closed after stop, when every reply has reached the kernel

	mu     sync.Mutex // a leaf
	parked map[uint64]parkedLock
}

// parkedLock is a lock request that was still waiting when its run stopped. It stays
// unanswered, and the next run executes it again.
type parkedLock struct {
	request     []byte
	interrupted <-chan struct{}
}

// startRun serves the device, beginning with requests that an earlier run has read.
func startRun(cfg Config, requests [][]byte) (_ *run, err error) {
	n := &run{RawFileSystem: cfg.FS, waitForLock: cfg.WaitForLock, device: cfg.Device, stopped: make(chan struct{}), parked: map[uint64]parkedLock{}}
	if n.server, err = newServer(n, cfg.Init, cfg.Options); err != nil {
		return nil, err
	}
	n.locking, n.endLocks = context.WithCancel(cfg.Base)
	served, done := context.WithCancel(cfg.Base)
	n.served = served
	go func() {
		n.server.Serve()
		done()
		if !n.server.quiet.Load() {
			cfg.Unmounted()
		}
	}()
	return n, n.server.replay(requests, cfg.Device)
}

// SetLkw implements fuse.RawFileSystem.
func (n *run) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	st := n.waitForLock(n.locking, cancel, in)
	if st == fuse.EINTR && n.locking.Err() != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.parked[in.Unique] = parkedLock{wire.Encode(in), cancel}
	}
	return st
}

// stop makes the run finish its requests and read no more. It does not wait.
func (n *run) stop() error {
	spool, err := n.server.stopReading()
	if err != nil {
		return err
	}
	n.endLocks()
	go func() {
		defer close(n.stopped)
		spool.forward(n.served, func(unique uint64, reply []byte) {
			n.mu.Lock()
			_, parked := n.parked[unique]
			n.mu.Unlock()
			if !parked {
				_, _ = n.device.Write(reply) // fails if the request was aborted
			}
		})
	}()
	return nil
}

// takeParked returns the lock requests to execute again. It answers those that a signal
// has interrupted. The run must have stopped.
func (n *run) takeParked() (requests [][]byte) {
	for unique, p := range n.parked {
		select {
		case <-p.interrupted:
			_, _ = n.device.Write(wire.ErrorReply(unique, unix.EINTR)) // fails if the request was aborted
		default:
			requests = append(requests, p.request)
		}
	}
	clear(n.parked)
	return requests
}
