package chunkio

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

// maxLateWrites is how many chunks may still be on their way to slow OSDs after Put has returned.
const maxLateWrites = 16

// A write that has its quorum waits for a busy OSD until Config.Slow, but not for a frozen one.
// A probe tells them apart.
const (
	probeAfter   = 100 * time.Millisecond
	probeTimeout = 400 * time.Millisecond
)

// write is one Put to a pool on OSDs. Each target has a sender goroutine, which retries until it
// succeeds. The caller's goroutine collects their reports and decides when the write is complete.
type write struct {
	store    *Store
	id       objstore.ChunkID
	chunk    encodedChunk
	targets  map[target]*targetState // only the caller's goroutine uses it
	reports  chan report
	returned chan struct{}    // closed when the caller no longer receives reports
	probeDue <-chan time.Time // nil until the write has its quorum
	failed   bool             // an attempt has failed, so a connection may still be reading the chunk

	refs atomic.Int32 // running senders
	late atomic.Bool  // the write holds a slot of Store.lateWrites
}

// targetState is the progress of a write on one target.
type targetState struct {
	durable bool
	sending bool
	silent  bool  // the OSD has not responded to a probe
	err     error // the last failure under the current map
	cancel  context.CancelFunc
}

// report is the outcome of one attempt.
type report struct {
	target
	err  error
	last bool // the sender has stopped
}

func newWrite(s *Store, id objstore.ChunkID, chunk encodedChunk) *write {
	return &write{store: s, id: id, chunk: chunk, targets: map[target]*targetState{}, reports: make(chan report), returned: make(chan struct{})}
}

func (w *write) run(ctx context.Context) error {
	defer close(w.returned)
	cfg := &w.store.cfg
	ctx, cancel := cfg.WithTimeout(ctx)
	defer cancel()
	slow := time.NewTimer(cfg.Slow)
	defer slow.Stop()
	var silent <-chan target
	waitForAll := true
	v := cfg.Cluster.View()
	for {
		if now := cfg.Cluster.View(); now != v {
			v = now
			for _, s := range w.targets {
				s.err = nil
			}
		}
		if done, err := w.advance(v, waitForAll); done {
			w.finish(err)
			return err
		}
		select {
		case r := <-w.reports:
			w.record(r)
		case <-w.probeDue:
			silent = w.probeTargets(ctx)
		case t := <-silent:
			w.targets[t].silent = true
		case <-slow.C:
			waitForAll = false
		case <-v.Superseded():
		case <-ctx.Done():
			err := routing.GaveUp(ctx, w.failures())
			w.finish(err)
			return err
		}
	}
}

// probeTargets returns a channel for the unfinished targets whose OSDs do not respond.
func (w *write) probeTargets(ctx context.Context) <-chan target {
	silent := make(chan target, len(w.targets))
	for t, s := range w.targets {
		if s.sending {
			w.store.cfg.Go(func() {
				if !w.store.cfg.Cluster.Responds(ctx, t.osd, probeTimeout) {
					silent <- t
				}
			})
		}
	}
	return silent
}

func (w *write) record(r report) {
	s := w.targets[r.target]
	s.sending = !r.last
	if r.err != nil {
		s.err, w.failed = r.err, true
		return
	}
	s.durable = true
	for t, other := range w.targets { // an OSD keeps only one shard of a chunk
		if t.osd == r.osd && t != r.target {
			other.durable = false
		}
	}
}

// advance starts the senders that the map requires, and reports whether the write is over.
func (w *write) advance(v *routing.View, waitForAll bool) (done bool, err error) {
	pool := v.PoolOf(w.id)
	if pool == nil {
		return true, fmt.Errorf("pool %d was removed: %w", w.id.Pool(), objstore.Unavailable)
	}
	targets := targetsOf(v.Map, pool, w.id)
	var durable, pending, full int
	for _, t := range targets {
		s := w.targets[t]
		if s == nil {
			s = &targetState{}
			w.targets[t] = s
		}
		if s.durable {
			durable++
			continue
		}
		if v.FullOSD(t.osd) && !s.sending {
			s.err = fmt.Errorf("osd.%d is full: %w", t.osd, objstore.NoSpace)
		}
		if errors.Is(s.err, objstore.NoSpace) {
			full++
			continue
		}
		if s.err != nil && !retryable(s.err) {
			return true, s.err
		}
		if !v.IsUp(t.osd) {
			continue
		}
		if !s.sending && !w.startSender(t, s) {
			return true, routing.ErrClosed
		}
		if s.err == nil && !s.silent {
			pending++
		}
	}
	quorum := writeQuorum(v, pool, targets)
	switch {
	case durable >= quorum && (pending == 0 || !waitForAll):
		return true, nil
	case full > 0 && len(targets)-full < quorum:
		return true, errors.Join(w.failures()...)
	case durable < quorum:
		if err := w.store.checkQuorumReachable(quorum, targets); err != nil {
			return true, err
		}
	case w.probeDue == nil:
		w.probeDue = time.After(probeAfter)
	}
	return false, nil
}

func (w *write) failures() []error {
	var errs []error
	for _, s := range w.targets {
		if s.err != nil {
			errs = append(errs, s.err)
		}
	}
	return errs
}

// finish cancels the senders. After a success, it lets them continue if a slot is free.
func (w *write) finish(err error) {
	w.refs.Add(1) // so that no sender frees the slot before it is taken
	if err == nil && w.anySending() {
		select {
		case w.store.lateWrites <- struct{}{}:
			w.late.Store(true)
		default:
		}
	}
	if !w.late.Load() {
		for _, s := range w.targets {
			if s.sending {
				s.cancel()
			}
		}
	}
	w.unref()
	if allReceived := !w.failed && !w.anySending(); allReceived && w.chunk.blockList && w.chunk.memo == nil {
		w.store.lists.put(w.chunk.shards[0])
	}
}

func (w *write) anySending() bool {
	for _, s := range w.targets {
		if s.sending {
			return true
		}
	}
	return false
}

// unref frees the slot of a late write with the last reference.
func (w *write) unref() {
	if w.refs.Add(-1) == 0 && w.late.Load() {
		<-w.store.lateWrites
	}
}

// startSender returns false if the client is closed.
func (w *write) startSender(t target, s *targetState) bool {
	ctx, cancel := w.store.cfg.WithTimeout(w.store.background)
	w.refs.Add(1)
	started := w.store.cfg.Go(func() {
		defer w.unref()
		defer cancel()
		w.send(ctx, t)
	})
	if !started {
		w.unref()
		cancel()
		return false
	}
	s.sending, s.cancel = true, cancel
	return true
}

// send retries until the target has its shard, a failure is final, or the map has dropped the target.
func (w *write) send(ctx context.Context, t target) {
	var backoff routing.Backoff
	for {
		v := w.store.cfg.Cluster.View()
		err := w.store.transfer(ctx, t.osd, func(ctx context.Context, osd OSD) error { return w.chunk.send(ctx, osd, w.id, t) })
		last := err == nil || !retryable(err) || errors.Is(err, objstore.NoSpace)
		w.report(ctx, report{t, err, last})
		if last {
			return
		}
		if !backoff.Wait(ctx, v) || !w.placedOn(t) {
			w.report(ctx, report{t, err, true})
			return
		}
	}
}

// report passes an outcome to the caller. After Put has returned, it logs a final failure instead.
func (w *write) report(ctx context.Context, r report) {
	select {
	case w.reports <- r:
	case <-w.returned:
		if r.last && r.err != nil && !errors.Is(context.Cause(ctx), context.Canceled) {
			w.store.cfg.Log.Warn("chunk lacks a replica", "chunk", w.id.String(), "osd", r.osd, "err", r.err)
		}
	}
}

// placedOn reports whether the current map has a target, and marks its OSD up.
func (w *write) placedOn(t target) bool {
	v := w.store.cfg.Cluster.View()
	pool := v.PoolOf(w.id)
	return pool != nil && v.IsUp(t.osd) && slices.Contains(targetsOf(v.Map, pool, w.id), t)
}
