// Package wallclock decides when a retention has ended, without trusting one wall clock.
//
// A Clock that hears from other hosts compares their clocks with its own (hosts.go).
// Otherwise it counts only the time that it has seen pass on the monotonic clock
// (timeline.go). Either way it errs toward keeping data. Processes without a data
// directory use a Shared instead.
package wallclock

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"pillarbox/internal/core/disk"
)

const (
	// precision is the largest jump or difference of clocks that goes unnoticed.
	precision = time.Second

	minSaveInterval = time.Second
	maxSaveInterval = 5 * time.Minute
)

// Options configure Open.
type Options struct {
	Path string // of the file that holds the timeline
	Log  *slog.Logger

	// LastRun is when a release that kept no timeline last used the store, or zero.
	// Without a file, the wall clock is taken as correct up to that time.
	LastRun time.Time

	// Offset, unless nil, is added to the wall clock. Simulators use it.
	Offset func() time.Duration
}

// Clock stamps data and tells when it has expired. Its methods are safe for concurrent use.
type Clock struct {
	opt    Options
	source source
	base   time.Duration // the running time at Open

	saving  sync.Mutex // before mu
	failing bool       // the last save failed

	mu    sync.Mutex
	line  timeline
	hosts hosts
	// unsavedBack is set while the file lacks a backward jump.
	unsavedBack bool
	// awaited is set if data has waited for expiry since the last save.
	awaited bool
}

// source returns the wall time, and the monotonic time since the source was created.
type source func() (time.Time, time.Duration)

func systemSource() source {
	start := time.Now()
	return func() (time.Time, time.Duration) {
		now := time.Now()
		return now.Round(0), now.Sub(start)
	}
}

// Open reads the timeline and writes nothing. If the file is unusable, every retention starts again.
func Open(opt Options) *Clock { return open(opt, systemSource()) }

func open(opt Options, s source) *Clock {
	c := &Clock{opt: opt, source: s}
	b, err := os.ReadFile(opt.Path)
	if err == nil {
		c.line, err = parseTimeline(b)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.line = timelineUntil(opt.LastRun)
	case err != nil:
		opt.Log.Warn("cannot read the record of running time; trash and shipped history may expire late", "file", opt.Path, "err", err)
	}
	c.base = c.line.running
	return c
}

// read returns this host's wall time, and records it in the timeline. The caller holds mu.
func (c *Clock) read() time.Time {
	wall, elapsed := c.source()
	if c.opt.Offset != nil {
		wall = wall.Add(c.opt.Offset())
	}
	if c.line.advance(c.base+elapsed, wall) < 0 {
		c.unsavedBack = true
	}
	return wall
}

// Now returns the time with which to stamp data that expires.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	now := c.read()
	now, mustSave := c.hosts.stamp(now, c.line.running), c.unsavedBack
	c.mu.Unlock()
	if mustSave { // after a crash, the stamp would otherwise look old
		c.save()
	}
	return now
}

// Cutoff returns the latest stamp that is certain to be at least retention old.
// It is the zero time if there is no such stamp.
func (c *Clock) Cutoff(retention time.Duration) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaited = c.awaited || retention > 0
	if earliest, _, ok := c.hosts.bounds(c.read(), c.line.running); ok {
		return earliest.Add(-retention)
	}
	return c.line.cutoff(retention)
}

// Observe records the time that another host's clock has just shown.
func (c *Clock) Observe(host string, t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read()
	c.hosts.observe(host, t, c.line.running)
}

// Run saves the timeline at the start, when ctx ends, and in between while Cutoff is in use.
func (c *Clock) Run(ctx context.Context) {
	c.save()
	defer c.save()
	// The intervals start short, so that a process that keeps crashing still makes progress.
	for wait := minSaveInterval; ; wait = min(2*wait, maxSaveInterval) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		awaited := c.awaited
		c.mu.Unlock()
		if awaited {
			c.save()
		}
	}
}

// save logs a failure. Running time that is not saved only delays expiry.
func (c *Clock) save() {
	c.saving.Lock()
	defer c.saving.Unlock()
	c.mu.Lock()
	c.read()
	b := c.line.encode()
	c.unsavedBack, c.awaited = false, false
	c.mu.Unlock()
	err := disk.Replace(c.opt.Path, b)
	if err != nil && !c.failing {
		c.opt.Log.Warn("cannot record the running time; trash and shipped history may expire late", "file", c.opt.Path, "err", err)
	}
	c.failing = err != nil
}
