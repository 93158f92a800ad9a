package offsite

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	pollEvery    = time.Second
	maxFollowing = 128 // logs that are read at once; each buffers a few megabytes
)

// Driver runs one copy of a cluster: a single pass over its volumes (Sweep), or a continuous one (Feed).
type Driver struct {
	*Source
	Log       *slog.Logger
	Received  *atomic.Int64 // bytes
	GiveUp    time.Duration // how long a command lets a group fail without progress
	ForkError error         // explains ErrForked to the admin
	SweepLane uint32        // the lane of the bookmarks that sweeps check and advance; 0 for none
	CopiedAt  time.Time     // when an earlier run last had every group; zero for a new copy

	workers              int
	resyncing, following *semaphore.Weighted
	forked               atomic.Bool
	mu                   sync.Mutex // guards groups; a leaf
	groups               map[uint32]*Group
}

// Group is the state of a placement group's copy.
type Group struct {
	Failures
	Copied atomic.Bool   // and no snapshot is replacing the copy
	Mark   atomic.Uint64 // the count of its bookmark, which the sink stores
}

// NewDriver returns a Driver that copies the given number of groups at once.
func NewDriver(from *Source, workers int, log *slog.Logger) *Driver {
	return &Driver{
		Source: from, Log: log, Received: new(atomic.Int64), GiveUp: time.Minute, ForkError: ErrForked,
		groups: map[uint32]*Group{}, workers: workers, resyncing: semaphore.NewWeighted(int64(workers)), following: semaphore.NewWeighted(maxFollowing),
	}
}

// State returns the state of a group's copy. A standby has one for each lane.
func (d *Driver) State(pg uint32) *Group {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.groups[pg] == nil {
		d.groups[pg] = new(Group)
	}
	return d.groups[pg]
}

// GroupsOf lists the metadata groups of a map.
func GroupsOf(cm *objstore.Map) []uint32 {
	all := make([]uint32, cm.Meta().PGs)
	for pg := range all {
		all[pg] = uint32(pg)
	}
	return all
}

// Each calls fn concurrently for some groups. The first error cancels the other calls.
func (d *Driver) Each(ctx context.Context, pgs []uint32, fn func(context.Context, uint32) error) error {
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.SetLimit(d.workers)
	for _, pg := range pgs {
		tasks.Go(func() error { return fn(ctx, pg) })
	}
	return tasks.Wait()
}

// Progress says how far the cluster has been copied.
type Progress struct {
	Copied, Groups int   // placement groups
	Bytes          int64 // received by this process
}

func (p Progress) String() string {
	return fmt.Sprintf("%s, %s received", plural.Of(p.Copied, p.Groups, "placement group", "placement groups"), humanize.IBytes(uint64(p.Bytes)))
}

// Progress returns how far the cluster has been copied.
func (d *Driver) Progress() Progress {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := Progress{Groups: max(d.Map().Meta().PGs, len(d.groups)), Bytes: d.Received.Load()}
	for _, g := range d.groups {
		if g.Copied.Load() {
			p.Copied++
		}
	}
	return p
}

// Report calls fn, if set, at once and then at an interval, until stop.
func (d *Driver) Report(interval time.Duration, fn func(Progress)) (stop func()) {
	if fn == nil {
		return func() {}
	}
	fn(d.Progress())
	return Repeat(context.Background(), interval, func(context.Context) { fn(d.Progress()) })
}

// Repeat calls fn at an interval. Stop cancels fn's context and waits for it.
func Repeat(ctx context.Context, interval time.Duration, fn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var task sync.WaitGroup
	task.Go(func() {
		for range wait.Ticks(ctx, interval) {
			fn(ctx)
		}
	})
	return func() { cancel(); task.Wait() }
}
