package fusefs

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/semaphore"

	"pillarbox/fusefs/internal/eventqueue"
	"pillarbox/fusefs/internal/watch"
	"pillarbox/objstore"
)

// events replays other hosts' changes for inotify. The kernel reports only local system
// calls, so a helper process repeats each call, and the mount responds without changing
// anything. See docs/design/fuse.md.
//
//	internal/watch       finds the accounts that have watches
//	internal/eventqueue  orders, delays and coalesces events
//	replay.go            reads the data for an event, and has the helper make its call
//	replayreply.go       responds to the helper's requests from that data
//	helperpool.go        runs the helper, whose own code is in helper.go
//	gaps.go, rewatch.go  wake the watches that may have missed events
type events struct {
	log       *slog.Logger
	scanner   *watch.Scanner
	tracker   *watch.Tracker
	queue     *eventqueue.Queue
	helper    *helperPool
	gaps      *gaps
	rewatcher *rewatcher

	mu     sync.Mutex // before the queue's lock
	stop   <-chan struct{}
	cancel context.CancelFunc // closes stop
	done   chan struct{}
	closed bool
	going  bool       // between start and pause
	woken  *sync.Cond // on mu; going or closed has been set
}

func newEvents(r *raw, command []string, point string, dev uint64) *events {
	e := &events{
		log:     r.log,
		scanner: watch.NewScanner(dev),
		helper:  newHelperPool(command, point, dev, r.log),
		gaps:    newGaps(&r.handles.journal.watches),
	}
	e.woken = sync.NewCond(&e.mu)
	e.tracker = watch.NewTracker(watch.Config{
		Window: max(r.dirTimeout, lentTimeout) + onTheWay,
		Scan:   e.scanner.Scan,
		Evict:  r.evictUnusedInodes,
		Missed: func(ino objstore.Ino) { e.queue.Force(ino) },
	})
	e.queue = eventqueue.New(eventqueue.Config{
		Watches: e.tracker,
		Cached: func(ev objstore.Event) bool {
			_, ok := reduceEvent(ev, r.kernelCaches)
			return ok
		},
		Deliver: r.replayEvent,
		Lost:    func(vol objstore.VolumeID) { e.gaps.add(vol) },
	})
	e.rewatcher = &rewatcher{fs: r.fs, events: e, gaps: e.gaps, walks: semaphore.NewWeighted(maxWalks)}
	return e
}

// start has the helper started, once the mount answers.
func (e *events) start() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.closed && !e.going {
		e.going = true
		ctx, cancel := context.WithCancel(context.Background())
		e.stop, e.cancel, e.done = ctx.Done(), cancel, make(chan struct{})
		go e.run(ctx)
		e.woken.Broadcast()
	}
}

// pause ends the helper. Events are queued until the next start.
func (e *events) pause() {
	e.mu.Lock()
	done := e.done
	if e.going {
		e.going = false
		e.cancel()
	}
	e.mu.Unlock()
	if done != nil {
		<-done
	}
}

func (e *events) close() {
	e.mu.Lock()
	e.closed = true
	e.woken.Broadcast()
	e.mu.Unlock()
	e.pause()
}

func (e *events) run(ctx context.Context) {
	defer close(e.done)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for _, task := range []func(context.Context){e.helper.run, e.tracker.Run, e.queue.Run, e.rewatcher.run} {
		tasks.Go(func() { task(ctx) })
	}
}

// add queues an event. It does not block.
func (e *events) add(ev objstore.Event) {
	if ev.Kind != objstore.Purged && (ev.Kind != objstore.Moved || ev.Ino != 0) {
		e.queue.Add(ev)
	}
}

// accessed records that a reply carries an inode's attributes. With them, the kernel can
// check the permissions for a new watch.
func (e *events) accessed(ino objstore.Ino) {
	if e != nil {
		e.tracker.Accessed(ino.Volume())
	}
}

// force has the helper repeat a modification of a file next, whether or not it is watched.
// The reply to its SETATTR is the only reliable way to lower the kernel's size. The channel
// is closed afterwards, or at once if no helper runs.
func (e *events) force(ino objstore.Ino) <-chan struct{} {
	if e != nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.going {
			return e.queue.Force(ino)
		}
	}
	done := make(chan struct{})
	close(done)
	return done
}

// forceAcrossPause is force, and waits until a running helper has had some time for it. It
// blocks during a reload, so that the caller's invalidation stays unacknowledged and the
// leader sends it again to the next process.
func (e *events) forceAcrossPause(ino objstore.Ino, limit time.Duration) {
	for e != nil {
		e.mu.Lock()
		for !e.going && !e.closed {
			e.woken.Wait()
		}
		stop, closed := e.stop, e.closed
		e.mu.Unlock()
		if closed {
			return
		}
		select {
		case <-e.force(ino):
		case <-time.After(limit):
		case <-stop:
		}
		select {
		case <-stop: // it may have ended first
		default:
			return
		}
	}
}

// repeated returns the replay that a request of the helper belongs to, and nil for all
// other requests.
func (e *events) repeated(in *fuse.InHeader) *replay {
	if e == nil {
		return nil
	}
	return e.helper.replayOf(in.Pid)
}

// An order to the helper. Names need not be UTF-8.
type order struct {
	Dev         uint64 // of the mount
	Kind        objstore.EventKind
	Ino         objstore.Ino
	Type        uint32
	Dir, NewDir objstore.Ino
	Name, New   []byte
}

func orderOf(dev uint64, ev objstore.Event) order {
	return order{dev, ev.Kind, ev.Ino, ev.Type, ev.Dir, ev.NewDir, []byte(ev.Name), []byte(ev.NewName)}
}

func (o order) event() objstore.Event {
	return objstore.Event{Kind: o.Kind, Ino: o.Ino, Type: o.Type, Dir: o.Dir, NewDir: o.NewDir, Name: string(o.Name), NewName: string(o.New)}
}
