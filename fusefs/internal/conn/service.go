package conn

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/internal/core/wait"
)

const (
	// firstPause is how long the first attempt to pause may take. Each further one has twice
	// as long, up to longestPause.
	firstPause   = time.Second
	longestPause = 4 * time.Second
	// pauseInterval is how long the mount serves between attempts.
	pauseInterval = 200 * time.Millisecond
	// stallsPerPause divides an attempt's time to give how long a notification may block.
	stallsPerPause = 20
)

// LockFunc serves SETLKW. It returns EINTR if ctx ends first.
type LockFunc func(ctx context.Context, cancel <-chan struct{}, in *fuse.LkIn) fuse.Status

// Cache is the part of kernelcache.Cache that a pause needs.
type Cache interface {
	SetLeaving(bool)
	DelegatedUntil() time.Time
}

// Helper is the process that makes calls for inotify. It runs only while the mount serves.
type Helper interface {
	Start()
	Pause()
}

// Config connects a Service to the kernel and to the file system.
type Config struct {
	Base     context.Context
	Device   *os.File
	Init     []byte // from Negotiate
	Options  Options
	Notifier *Notifier

	FS          fuse.RawFileSystem
	WaitForLock LockFunc // replaces FS.SetLkw
	Cache       Cache
	Helper      Helper
	// Idle reports whether no change continues after its request. The thread of such a change must
	// receive the result from this process.
	Idle func() bool
	// Unmounted is called when the kernel has ended the connection.
	Unmounted func()
}

// Service serves a connection in this process.
type Service struct {
	cfg      Config
	runs     []*run   // the last one serves, unless the service is paused
	requests [][]byte // for the next run
}

// NewService returns a paused service.
func NewService(cfg Config) *Service { return &Service{cfg: cfg} }

// Enqueue adds requests that another process has read from the device. Resume executes them first.
func (s *Service) Enqueue(requests ...[]byte) { s.requests = append(s.requests, requests...) }

// Unanswered returns the requests that a paused service leaves to the next process.
func (s *Service) Unanswered() [][]byte {
	requests := s.requests
	for _, n := range s.runs {
		requests = append(requests, n.takeParked()...)
	}
	return requests
}

// Resume starts to serve.
func (s *Service) Resume() error {
	s.cfg.Cache.SetLeaving(false)
	if err := s.serve(); err != nil {
		return err
	}
	s.cfg.Helper.Start()
	return nil
}

func (s *Service) serve() (err error) {
	s.runs = slices.DeleteFunc(s.runs, func(n *run) bool {
		select {
		case <-n.stopped:
			s.requests = append(s.requests, n.takeParked()...)
			return true
		default:
			return false
		}
	})
	n, err := startRun(s.cfg, s.requests)
	if err != nil {
		return err
	}
	s.runs, s.requests = append(s.runs, n), nil
	s.cfg.Notifier.Resume()
	return nil
}

// ErrStopped means that a mount could not serve again after an attempt to pause it.
var ErrStopped = errors.New("the mount has stopped serving")

// Pause stops serving, and calls commit when no request is in progress. It returns the time at
// which it stopped reading requests. After an error it serves as before, except for ErrStopped.
func (s *Service) Pause(ctx context.Context, commit func(context.Context) error) (since time.Time, _ error) {
	if err := commit(s.cfg.Base); err != nil { // shortens the pause, and detects an outage
		return since, err
	}
	s.cfg.Cache.SetLeaving(true)
	s.cfg.Helper.Pause()
	time.Sleep(time.Until(s.cfg.Cache.DelegatedUntil()))
	committing := make(chan struct{}, 1)
	for limit := firstPause; ; limit = min(2*limit, longestPause) {
		since = time.Now()
		err := s.runs[len(s.runs)-1].stop()
		if err == nil {
			if err = s.awaitIdle(ctx, limit, committing, commit); err == nil {
				return since, nil
			}
			if failed := s.serve(); failed != nil {
				return since, fmt.Errorf("%w: %w", ErrStopped, failed)
			}
		}
		s.cfg.Helper.Start() // another host may be waiting for the helper
		if !errors.Is(err, errBusy) || ctx.Err() != nil {
			s.cfg.Cache.SetLeaving(false)
			return since, err
		}
		time.Sleep(pauseInterval)
		s.awaitStalledRequests(ctx)
		s.cfg.Helper.Pause()
	}
}

// awaitStalledRequests serves as usual until the requests that outlasted an attempt to pause have
// ended, or ctx has. An earlier attempt would only stop the other accounts.
func (s *Service) awaitStalledRequests(ctx context.Context) {
	for _, n := range s.runs[:len(s.runs)-1] {
		select {
		case <-n.stopped:
			continue
		default:
		}
		s.cfg.Cache.SetLeaving(false)
		_ = wait.For(ctx, n.stopped) // the last attempt reports the cause
		s.cfg.Cache.SetLeaving(true)
		time.Sleep(time.Until(s.cfg.Cache.DelegatedUntil()))
	}
}

var errBusy = errors.New("requests in progress did not finish in time")

func (s *Service) awaitIdle(ctx context.Context, limit time.Duration, committing chan struct{}, commit func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), limit, errBusy)
	defer cancel()
	// A notification can wait for a page whose READ or WRITE is not read any more. Only
	// serving again ends that wait, so the attempt ends early.
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	go func() {
		if s.cfg.Notifier.stalls(ctx, limit/stallsPerPause) {
			giveUp(errBusy)
		}
	}()
	for _, n := range s.runs {
		if err := wait.For(ctx, n.stopped); err != nil {
			return err
		}
	}
	if !s.cfg.Idle() {
		return errBusy
	}
	// A commit is not cancelled, because its outcome would be unknown.
	var failed error
	committed := make(chan struct{})
	go func() {
		committing <- struct{}{}
		failed = commit(s.cfg.Base)
		<-committing
		close(committed)
	}()
	if err := wait.For(ctx, committed); err != nil {
		return err
	}
	if failed != nil {
		return failed
	}
	return s.cfg.Notifier.pause(ctx)
}
