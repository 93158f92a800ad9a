package inotify

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"pillarbox/fusefs/internal/eventqueue"
	"pillarbox/fusefs/internal/kernelcache"
	"pillarbox/fusefs/internal/watch"
	"pillarbox/objstore"
)

// Store is the part of cachefs.FS that a Replayer reads.
type Store interface {
	GetAttr(context.Context, objstore.Ino) (objstore.Attr, error)
	ReadDir(ctx context.Context, dir objstore.Ino, after uint64, most int, attrs bool) ([]objstore.DirEntry, error)
	Group(objstore.VolumeID) uint32
}

// Config connects a Replayer to its mount.
type Config struct {
	Base    context.Context
	Command []string // calls Helper with the mount point, which is appended; if empty, nothing is replayed
	Point   string
	Dev     uint64
	Store   Store
	Cache   *kernelcache.Cache
	Journal *Journal
	Log     *slog.Logger

	// MayEvict allows emptying the kernel's cache of inodes. A single-node store has few events, and relies on its cached names.
	MayEvict bool
	// Stalled reports whether a slow request holds the lock of a directory in a volume.
	Stalled func(objstore.VolumeID) bool
}

// Replayer raises inotify events for the changes that did not come through the mount.
type Replayer struct {
	cfg       Config
	cache     *kernelcache.Cache
	log       *slog.Logger
	scanner   *watch.Scanner
	tracker   *watch.Tracker
	queue     *eventqueue.Queue
	helper    *helperPool
	gaps      *gaps
	rewatcher *rewatcher

	mu      sync.Mutex // before the queue's lock
	stop    <-chan struct{}
	cancel  context.CancelFunc // closes stop
	done    chan struct{}
	closed  bool
	running bool       // between Start and Pause
	woken   *sync.Cond // on mu; running or closed has been set
}

// New returns a paused Replayer.
func New(cfg Config) *Replayer {
	r := &Replayer{
		cfg: cfg, cache: cfg.Cache, log: cfg.Log,
		scanner: watch.NewScanner(cfg.Dev),
		helper:  newHelperPool(cfg.Command, cfg.Point, cfg.Dev, cfg.Log),
		gaps:    newGaps(cfg.Journal),
	}
	r.closed = !r.enabled()
	r.woken = sync.NewCond(&r.mu)
	r.tracker = watch.NewTracker(watch.Config{
		Window: cfg.Cache.AttrLifetime(),
		Scan:   r.scanner.Scan,
		Evict:  r.evictUnusedInodes,
		Missed: func(ino objstore.Ino) { r.queue.Force(ino) },
	})
	r.queue = eventqueue.New(eventqueue.Config{
		Watches: r.tracker,
		Cached: func(ev objstore.Event) bool {
			_, ok := reduceEvent(ev, r.kernelCaches)
			return ok
		},
		Deliver: r.replayEvent,
		Lost:    func(vol objstore.VolumeID) { r.gaps.add(vol) },
	})
	r.rewatcher = &rewatcher{fs: cfg.Store, events: r, gaps: r.gaps, walks: semaphore.NewWeighted(maxWalks)}
	return r
}

func (r *Replayer) enabled() bool { return len(r.cfg.Command) > 0 }

// Start starts the helper. The mount must be serving.
func (r *Replayer) Start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed && !r.running {
		r.running = true
		ctx, cancel := context.WithCancel(context.Background())
		r.stop, r.cancel, r.done = ctx.Done(), cancel, make(chan struct{})
		go r.run(ctx)
		r.woken.Broadcast()
	}
}

// Pause ends the helper. Events are queued until the next Start.
func (r *Replayer) Pause() {
	r.mu.Lock()
	done := r.done
	if r.running {
		r.running = false
		r.cancel()
	}
	r.mu.Unlock()
	if done != nil {
		<-done
	}
}

// Close ends the helper for good.
func (r *Replayer) Close() {
	r.mu.Lock()
	r.closed = true
	r.woken.Broadcast()
	r.mu.Unlock()
	r.Pause()
}

func (r *Replayer) run(ctx context.Context) {
	defer close(r.done)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for _, task := range []func(context.Context){r.helper.run, r.tracker.Run, r.queue.Run, r.rewatcher.run} {
		tasks.Go(func() { task(ctx) })
	}
}

// Add queues an event. It does not block.
func (r *Replayer) Add(ev objstore.Event) {
	replayable := ev.Kind != objstore.Purged && (ev.Kind != objstore.Moved || ev.Ino != 0)
	if replayable && r.enabled() {
		r.queue.Add(ev)
	}
}

// Accessed records that a reply carries an inode's attributes. With them, the kernel can
// check the permissions for a new watch.
func (r *Replayer) Accessed(ino objstore.Ino) {
	if r.enabled() {
		r.tracker.Accessed(ino.Volume())
	}
}

// Force has the helper repeat a modification of a file next, whether or not it is watched.
// The reply to its SETATTR is the only reliable way to lower the kernel's size. The channel
// is closed afterwards, or at once if no helper runs.
func (r *Replayer) Force(ino objstore.Ino) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running {
		return r.queue.Force(ino)
	}
	done := make(chan struct{})
	close(done)
	return done
}

// ForceAcrossPause is Force, and waits until a running helper has had some time for it. It
// blocks during a reload, so that the caller's invalidation stays unacknowledged and the
// leader sends it again to the next process.
func (r *Replayer) ForceAcrossPause(ino objstore.Ino, limit time.Duration) {
	for {
		r.mu.Lock()
		for !r.running && !r.closed {
			r.woken.Wait()
		}
		stop, closed := r.stop, r.closed
		r.mu.Unlock()
		if closed {
			return
		}
		select {
		case <-r.Force(ino):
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

// IsReplaying reports whether a thread is the helper's, and is making the call for an event.
func (r *Replayer) IsReplaying(thread uint32) bool { return r.helper.replayOf(thread) != nil }

// Watched returns the volumes that have watches, and whether that list is complete.
func (r *Replayer) Watched() (vols map[objstore.VolumeID]struct{}, complete bool) {
	if !r.enabled() {
		return nil, true
	}
	w := r.scanner.ScanTwice()
	vols = map[objstore.VolumeID]struct{}{}
	for vol := range w.Inodes {
		vols[vol] = struct{}{}
	}
	return vols, w.Complete
}

// Interrupted records a gap in the events of the volumes.
func (r *Replayer) Interrupted(vols []objstore.VolumeID) {
	if r.enabled() {
		r.gaps.add(vols...)
	}
}

// Inherit records a gap for every volume that an earlier process has served.
func (r *Replayer) Inherit() { r.Interrupted(append(r.cfg.Journal.volumes(), objstore.RootVolume)) }

// Pending returns the queued events of a paused Replayer.
func (r *Replayer) Pending() (orders []Order) {
	for _, ev := range r.queue.Pending() {
		orders = append(orders, orderOf(r.cfg.Dev, ev))
	}
	return orders
}

// Order is an event for the helper or the next process. It crosses releases as JSON, and its names
// need not be UTF-8.
type Order struct {
	Dev         uint64 // of the mount
	Kind        objstore.EventKind
	Ino         objstore.Ino
	Type        uint32
	Dir, NewDir objstore.Ino
	Name, New   []byte
}

func orderOf(dev uint64, ev objstore.Event) Order {
	return Order{dev, ev.Kind, ev.Ino, ev.Type, ev.Dir, ev.NewDir, []byte(ev.Name), []byte(ev.NewName)}
}

// Event returns the event of an Order.
func (o Order) Event() objstore.Event {
	return objstore.Event{Kind: o.Kind, Ino: o.Ino, Type: o.Type, Dir: o.Dir, NewDir: o.NewDir, Name: string(o.Name), NewName: string(o.New)}
}
