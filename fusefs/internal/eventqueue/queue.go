// Package eventqueue schedules the replay of other hosts' changes for inotify.
//
// Each account with queued events has its own goroutine, so a stalled account delays no
// other. The account's [watch.Status] decides what happens to its oldest event:
//
//	Watched      The event is delivered.
//	Unknown      The event waits. After 400 ms, its directory or file receives a wake-up.
//	Unconfirmed  The event waits.
//	Unwatched    The event is discarded.
//
// The move of a directory to another parent is always delivered, and so are the events before it.
//
// A wake-up is an IN_MODIFY on the inode itself. One wake-up covers any number of events,
// and is enough for IMAP IDLE. Wake-ups also replace the events of a large backlog.
package eventqueue

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"pillarbox/fusefs/internal/watch"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	// wakeUpDelay is how long an event waits for a scan before it causes a wake-up.
	wakeUpDelay = 400 * time.Millisecond
	// retryDelay separates the attempts to deliver a postponed event.
	retryDelay = 50 * time.Millisecond

	// A backlog is collapsed at maxAccountEvents. From minCollapsed events on, it is also
	// collapsed if the queue holds maxEvents, or if delivery is behind by more than maxLag.
	maxAccountEvents = 4096
	minCollapsed     = 64
	maxEvents        = 1 << 16
	maxLag           = 5 * time.Second
)

// ErrPostponed makes the queue keep an event and try it again shortly.
var ErrPostponed = errors.New("the event is postponed")

// Watches classifies accounts. It is implemented by [watch.Tracker].
type Watches interface {
	Status(vol objstore.VolumeID, arrived time.Time) watch.Status
	Scanned() <-chan struct{}
}

// Config connects a Queue to the mount.
type Config struct {
	Watches Watches
	// Cached reports whether the kernel has an inode in memory that the event affects.
	// It must not block.
	Cached func(objstore.Event) bool
	// Deliver replays an event. Calls for one account never overlap. It must not postpone
	// a forced event.
	Deliver func(ctx context.Context, ev objstore.Event, forced bool) error
	// Lost reports that an account's watches may have missed an event. It must not block.
	Lost func(objstore.VolumeID)
}

// Queue holds events until they are delivered or known to be unwatched.
type Queue struct {
	config  Config
	workers sync.WaitGroup

	mu       sync.Mutex      // before the locks of Watches and Lost
	running  context.Context // nil outside Run
	accounts map[objstore.VolumeID]*account
	total    int // the entries of all backlogs
}

// account is the pending work of one volume. Queue.mu guards it.
type account struct {
	backlog
	vol        objstore.VolumeID
	forced     map[objstore.Ino]chan struct{}
	wakeUps    []entry
	delivering time.Time // since when the backlog is delivered without a wait; zero during a wait
	dirMoved   time.Time // when the last event arrived for which MovesDir is true
	hasWorker  bool
	more       chan struct{}
}

// New returns a queue that delivers events only while Run is active.
func New(config Config) *Queue {
	return &Queue{config: config, accounts: map[objstore.VolumeID]*account{}}
}

// Run delivers events until ctx ends, and waits for the calls of Deliver. Undelivered
// events remain for the next Run.
func (q *Queue) Run(ctx context.Context) {
	q.mu.Lock()
	q.running = ctx
	for _, a := range q.accounts {
		q.notify(a)
	}
	q.mu.Unlock()
	<-ctx.Done()
	q.mu.Lock()
	q.running = nil
	q.mu.Unlock()
	q.workers.Wait()
}

// Add queues an event, unless no watch can receive it. It does not block.
func (q *Queue) Add(ev objstore.Event) {
	vol := cmp.Or(ev.Dir, ev.Ino).Volume()
	q.mu.Lock()
	idle := q.accounts[vol] == nil
	q.mu.Unlock()
	// The replay of an earlier event can bring this event's inode into the kernel's cache.
	if idle && !q.mayNeedReplay(ev) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.account(vol)
	q.edit(a, func() {
		if n := len(a.entries); n >= maxAccountEvents || n >= minCollapsed && q.total >= maxEvents {
			if a.collapse(); len(a.entries) > n/2 {
				a.truncate()
				q.config.Lost(vol)
			}
		}
		a.push(ev, time.Now())
	})
	if MovesDir(ev) {
		a.dirMoved = time.Now()
	}
	q.notify(a)
}

// mayNeedReplay reports whether an event moves a cached directory, or may reach a watch.
func (q *Queue) mayNeedReplay(ev objstore.Event) bool {
	if !q.config.Cached(ev) {
		return false
	}
	return MovesDir(ev) || q.status(ev, time.Now()) != watch.Unwatched
}

// MovesDir reports whether an event gives a directory another parent.
func MovesDir(ev objstore.Event) bool {
	return ev.Kind == objstore.Moved && ev.Type == objstore.ModeDir && ev.Dir != ev.NewDir
}

// Force delivers a modification of an inode before the account's other events, whether or
// not it is watched. The channel is closed after the attempt.
func (q *Queue) Force(ino objstore.Ino) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := q.account(ino.Volume())
	if a.forced == nil {
		a.forced = map[objstore.Ino]chan struct{}{}
	}
	if a.forced[ino] == nil {
		a.forced[ino] = make(chan struct{})
	}
	q.notify(a)
	return a.forced[ino]
}

// Pending returns the undelivered events, in order within each account.
func (q *Queue) Pending() (events []objstore.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, a := range q.accounts {
		for _, e := range a.entries {
			events = append(events, e.Event)
		}
	}
	return events
}

// DeliveredUntil returns when the oldest undelivered event arrived, or else the current time.
func (q *Queue) DeliveredUntil() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	oldest := time.Now()
	for _, a := range q.accounts {
		if len(a.entries) > 0 && a.entries[0].first.Before(oldest) {
			oldest = a.entries[0].first
		}
	}
	return oldest
}

// status also considers the event's own inode, which for an account's root directory
// lies in another volume than its name.
func (q *Queue) status(ev objstore.Event, arrived time.Time) watch.Status {
	vol := cmp.Or(ev.Dir, ev.Ino).Volume()
	status := q.config.Watches.Status(vol, arrived)
	if ev.Ino != 0 && ev.Ino.Volume() != vol {
		status = max(status, q.config.Watches.Status(ev.Ino.Volume(), arrived))
	}
	return status
}

// account finds or creates an account. The caller holds mu.
func (q *Queue) account(vol objstore.VolumeID) *account {
	a := q.accounts[vol]
	if a == nil {
		a = &account{vol: vol, more: make(chan struct{}, 1)}
		q.accounts[vol] = a
	}
	return a
}

// edit runs a change of the account's backlog and updates the total. The caller holds mu.
func (q *Queue) edit(a *account, change func()) {
	before := len(a.entries)
	change()
	q.total += len(a.entries) - before
}

// notify starts or wakes the account's worker. The caller holds mu.
func (q *Queue) notify(a *account) {
	if ctx := q.running; ctx != nil && !a.hasWorker {
		a.hasWorker = true
		q.workers.Go(func() { q.work(ctx, a) })
	}
	wait.Kick(a.more)
}
