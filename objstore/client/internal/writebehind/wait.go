package writebehind

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

// waiter is a caller that waits for all changes up to a position.
type waiter struct {
	pos    uint64
	until  changeState       // ordered or committed
	vol    objstore.VolumeID // the waiter follows this volume through a split
	author bool              // the caller made the change at pos
	names  bool              // that change affects a name, so its result must match its effect
	urgent bool              // a program waits
	done   chan error
}

func (g *group) addWaiter(vol objstore.VolumeID, pos uint64, until changeState) *waiter {
	w := &waiter{vol: vol, pos: pos, until: until, urgent: true, done: make(chan error, 1)}
	g.waiters = append(g.waiters, w)
	return w
}

// addAuthor adds the waiter of the caller that has made a change.
func (g *group) addAuthor(c *change, until changeState) *waiter {
	w := g.addWaiter(c.op.Volume(), c.pos, until)
	w.author, w.names = true, objstore.DirsOf(c.op)[0] != 0
	return w
}

// release ends the waits that match, with a result.
func (g *group) release(err error, match func(*waiter) bool) {
	g.waiters = slices.DeleteFunc(g.waiters, func(w *waiter) bool {
		if !match(w) {
			return false
		}
		w.done <- err
		return true
	})
}

// wait wakes the sender and returns the waiter's result. The caller must not hold mu.
func (q *Queue) wait(ctx context.Context, g *group, w *waiter) error {
	if !prefetch.IsBackground(ctx) {
		q.waits.Add(1)
	}
	g.wake()
	ctx, cancel := q.cfg.WithTimeout(ctx)
	defer cancel()
	select {
	case err := <-w.done:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	g.waiters = slices.DeleteFunc(g.waiters, func(other *waiter) bool { return other == w })
	return fmt.Errorf("wait for the leader: %w: %w", objstore.Unavailable, context.Cause(ctx))
}

// Flush returns when the leader has received a volume's unsent changes. It must precede a
// request that could read their effects.
func (q *Queue) Flush(ctx context.Context, vol objstore.VolumeID) error {
	return q.flush(ctx, vol, func(c *change) bool { return c.op.Volume() == vol })
}

// FlushData is Flush for a request that reads only the extents of a file.
func (q *Queue) FlushData(ctx context.Context, ino objstore.Ino) error {
	return q.flush(ctx, ino.Volume(), func(c *change) bool { return c.ino == ino && affectsData(c.op) })
}

// UnsentInodes returns the inodes that a volume's unsent changes have altered. A request that
// reads none of them needs no Flush.
func (q *Queue) UnsentInodes(vol objstore.VolumeID) map[objstore.Ino]bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if v := q.volumes[vol]; v == nil || v.unsent == 0 {
		return nil
	}
	inodes := map[objstore.Ino]bool{}
	for _, c := range q.group(q.cfg.Session.Group(vol)).unsent {
		for _, ino := range c.inodes {
			inodes[ino] = true
		}
	}
	return inodes
}

func (q *Queue) flush(ctx context.Context, vol objstore.VolumeID, needed func(*change) bool) error {
	q.mu.Lock()
	if v := q.volumes[vol]; v == nil || v.unsent == 0 {
		q.mu.Unlock()
		return nil
	}
	g := q.group(q.cfg.Session.Group(vol))
	var pos uint64
	for _, c := range g.unsent {
		if needed(c) {
			pos = c.pos
		}
	}
	if pos == 0 {
		q.mu.Unlock()
		return nil
	}
	w := g.addWaiter(vol, pos, ordered)
	w.urgent = !prefetch.IsBackground(ctx)
	q.mu.Unlock()
	return q.wait(ctx, g, w)
}

// Sync returns when a volume's acknowledged changes are committed. It includes an Ordered
// request in flight, whose effect other callers may have seen. Lost reports earlier losses.
func (q *Queue) Sync(ctx context.Context, vol objstore.VolumeID) error {
	if err := q.awaitExclusive(ctx, vol); err != nil {
		return err
	}
	return q.commit(ctx, vol)
}

// awaitExclusive returns when a volume's Ordered request in flight has ended.
func (q *Queue) awaitExclusive(ctx context.Context, vol objstore.VolumeID) error {
	q.mu.Lock()
	v := q.volumes[vol]
	if v == nil || v.exclusive == nil {
		q.mu.Unlock()
		return nil
	}
	ended := v.exclusive
	q.mu.Unlock()
	return awaitRequest(ctx, ended)
}

func awaitRequest(ctx context.Context, ended <-chan struct{}) error {
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the previous change: %w: %w", objstore.Unavailable, context.Cause(ctx))
	}
}

// CommitBodies returns when the small bodies that the client wrote locally in a volume are
// committed. Until then, their chunk IDs could be assigned to other data.
func (q *Queue) CommitBodies(ctx context.Context, vol objstore.VolumeID) error {
	q.mu.Lock()
	v := q.volumes[vol]
	pending := v != nil && v.bodies > 0
	q.mu.Unlock()
	if !pending {
		return nil
	}
	return q.commit(ctx, vol)
}

// commit returns when all changes now queued for a volume are committed.
func (q *Queue) commit(ctx context.Context, vol objstore.VolumeID) error {
	q.mu.Lock()
	g := q.groups[q.cfg.Session.Group(vol)]
	pos := g.lastPosOf(vol)
	if pos == 0 {
		q.mu.Unlock()
		return nil
	}
	w := g.addWaiter(vol, pos, committed)
	q.mu.Unlock()
	return q.wait(ctx, g, w)
}

// CommitAll returns when every acknowledged change is committed.
func (q *Queue) CommitAll() error {
	q.mu.Lock()
	vols := map[objstore.VolumeID]struct{}{} // not groups, which may split meanwhile
	for _, g := range q.groups {
		for _, c := range g.changes {
			vols[c.op.Volume()] = struct{}{}
		}
	}
	q.mu.Unlock()
	var errs []error
	failed := map[uint32]bool{}
	for vol := range vols {
		if failed[q.cfg.Session.Group(vol)] {
			continue
		}
		if err := q.commit(q.background, vol); err != nil {
			failed[q.cfg.Session.Group(vol)] = true
			errs = append(errs, fmt.Errorf("commit the last changes: %w", err))
		}
	}
	return errors.Join(errs...)
}
