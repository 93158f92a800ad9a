package conn

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/wire"
	"pillarbox/objstore"
)

// link is a connection whose device is a socket. The test plays the kernel at the other end.
type link struct {
	*testing.T
	kernel, device *os.File
	init           []byte
	options        Options
}

func newLink(t *testing.T) *link {
	l := &link{T: t, options: Options{FUSE: fuse.MountOptions{EnableLocks: true}, Log: slog.New(slog.DiscardHandler)}}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	l.check(err)
	l.kernel, l.device = os.NewFile(uintptr(pair[0]), "kernel"), os.NewFile(uintptr(pair[1]), "device")
	t.Cleanup(func() { l.check(errors.Join(l.kernel.Close(), l.device.Close())) })
	init := fuse.InitIn{InHeader: fuse.InHeader{Opcode: wire.OpInit, Unique: 1}, Major: 7, Minor: 31, Flags: fuse.CAP_POSIX_LOCKS}
	_, err = l.kernel.Write(wire.Encode(&init))
	l.check(err)
	l.init, _, err = Negotiate(l.device, l.options)
	l.check(err)
	l.wantResponse(1, 0)
	return l
}

func (l *link) check(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// send pads a request to the size of a lock request.
func (l *link) send(unique uint64, opcode uint32) {
	_, err := l.kernel.Write(wire.Encode(&fuse.LkIn{InHeader: fuse.InHeader{Opcode: opcode, Unique: unique, NodeId: 2}}))
	l.check(err)
}

func (l *link) wantResponse(unique uint64, errno unix.Errno) {
	l.Helper()
	buf := make([]byte, 4096)
	_, err := l.kernel.Read(buf)
	l.check(err)
	if got := wire.Decode[fuse.OutHeader](buf); got.Unique != unique || got.Status != -int32(errno) {
		l.Fatalf("got the response %+v, want request %d with errno %d", got, unique, errno)
	}
}

// worker is a Service with its Cache and Helper. It serves only lock waits.
type worker struct {
	*Service
	leaving, helperRuns bool
}

func (w *worker) SetLeaving(leaving bool) { w.leaving = leaving }
func (*worker) DelegatedUntil() time.Time { return time.Time{} }
func (w *worker) Start()                  { w.helperRuns = true }
func (w *worker) Pause()                  { w.helperRuns = false }

func commitNothing(context.Context) error { return nil }

func (l *link) startWorker(lock LockFunc, requests ...[]byte) *worker {
	w := new(worker)
	w.Service = NewService(Config{
		Base: context.Background(), Device: l.device, Init: l.init, Options: l.options, Notifier: new(Notifier),
		FS: fuse.NewDefaultRawFileSystem(), WaitForLock: lock, Cache: w, Helper: w,
		Idle: func() bool { return true }, Unmounted: func() {},
	})
	w.Enqueue(requests...)
	l.check(w.Resume())
	return w
}

func (l *link) pause(w *worker) {
	l.Helper()
	if _, err := w.Service.Pause(l.Context(), commitNothing); err != nil || !w.leaving || w.helperRuns {
		l.Fatalf("after the pause: %+v, %v", w, err)
	}
}

func TestWaitingLockMovesToNextWorker(t *testing.T) {
	l, waiting := newLink(t), make(chan struct{})
	old := l.startWorker(func(ctx context.Context, _ <-chan struct{}, _ *fuse.LkIn) fuse.Status {
		close(waiting)
		<-ctx.Done()
		return fuse.EINTR
	})
	l.send(2, wire.OpSetLkWait)
	<-waiting
	l.pause(old)
	grant := func(context.Context, <-chan struct{}, *fuse.LkIn) fuse.Status { return fuse.OK }
	next := l.startWorker(grant, old.Unanswered()...)
	l.wantResponse(2, 0)
	l.pause(next)
	l.send(3, wire.OpSetLkWait) // waits in the kernel
	l.check(next.Resume())
	l.wantResponse(3, 0)
	l.pause(next)
}

func TestFailedPauseServesAgain(t *testing.T) {
	for _, want := range []error{objstore.Unavailable, errBusy} {
		l := newLink(t)
		w := l.startWorker(nil)
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		w.cfg.Idle = func() bool { giveUp(); return want != errBusy }
		_, err := w.Service.Pause(ctx, func(context.Context) error {
			if ctx.Err() != nil { // the second commit
				return want
			}
			return nil
		})
		if !errors.Is(err, want) || w.leaving || !w.helperRuns {
			t.Errorf("got %v, want %v: %+v", err, want, w)
		}
		l.send(2, wire.OpGetLk)
		l.wantResponse(2, unix.ENOSYS)
		w.cfg.Idle = func() bool { return true }
		l.pause(w)
	}
}

func TestNextWorkerNeedsAgreedFeatures(t *testing.T) {
	l := newLink(t)
	l.check(CheckFeatures(l.init, 4096, l.options))
	l.options.FUSE.EnableLocks = false
	if CheckFeatures(l.init, 4096, l.options) == nil {
		t.Error("a worker without locks may take over")
	}
}
