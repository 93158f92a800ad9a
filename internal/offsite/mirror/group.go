package mirror

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"pillarbox/internal/offsite"
	"pillarbox/internal/rare"
	"pillarbox/internal/simsync"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// CatchUp gives up on a group that has failed this often and this long without progress.
const (
	minFailures = 3
	patience    = time.Minute
)

// group is what a Mirror knows about a placement group of the cluster.
type group struct {
	copied atomic.Bool // an update has succeeded since the last snapshot was begun
	// settled says that the group's copy agrees with the copy of the root volume.
	// It is set when an update begins, so that changes during the update clear it.
	settled atomic.Bool

	mu       simsync.Mutex // held while the group's copy changes; guards the rest
	err      error         // of the last update
	failures int           // since the last progress
	first    time.Time     // of those failures
	last     time.Time
}

func (g *group) failing() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err != nil
}

// stalled returns the group's error if it has outlasted patience.
func (g *group) stalled() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.failures >= minFailures && g.last.Sub(g.first) > patience {
		return g.err
	}
	return nil
}

// update brings a group's copy up to what its leader has committed.
func (m *Mirror) update(ctx context.Context, cm *objstore.Map, pg uint32) error {
	g := &m.groups[pg]
	g.mu.Lock()
	defer g.mu.Unlock()
	settled := g.settled.Swap(true)
	err := m.catchUp(ctx, cm, pg)
	if err == nil {
		g.copied.Store(true)
		g.err, g.failures = nil, 0
		return nil
	}
	if !settled || !g.copied.Load() {
		g.settled.Store(false)
	}
	g.err, g.last = fmt.Errorf("placement group %d: %w", pg, err), time.Now()
	if g.failures++; g.failures == 1 {
		g.first = g.last
	}
	return g.err
}

// catchUp follows a group's log, or a snapshot if the log is no longer available.
// Called with the group's mu held.
func (m *Mirror) catchUp(ctx context.Context, cm *objstore.Map, pg uint32) error {
	for complete := false; ; {
		err := m.followLog(ctx, cm, pg)
		if !errors.Is(err, objstore.Stale) {
			return err
		}
		if complete { // it has all that was committed before this call
			return nil
		}
		m.log.Debug("required log entries are no longer retained; resynchronizing the placement group", "pg", pg)
		if err := m.checkBookmark(ctx, cm, pg, osd.Entry{}); err != nil {
			return err
		}
		if complete, err = m.resync(ctx, cm, pg); err != nil {
			return err
		}
		at, err := m.o.Followed(pg)
		if err == nil {
			err = m.checkBookmark(ctx, cm, pg, at)
		}
		if err != nil && !errors.Is(err, objstore.Stale) { // followLog finds that too
			return err
		}
	}
}

// changes requests the changes that follow the position of a group's copy.
func (m *Mirror) changes(ctx context.Context, cm *objstore.Map, pg uint32) (c osd.Changed, after osd.Entry, err error) {
	if after, err = m.o.Followed(pg); err != nil {
		return c, after, err
	}
	c, err = m.Changes(ctx, cm, pg, after)
	return c, after, err
}

// followLog applies a group's log. Stale: the leader no longer has it. Called with the group's mu held.
func (m *Mirror) followLog(ctx context.Context, cm *objstore.Map, pg uint32) error {
	for {
		c, after, err := m.changes(ctx, cm, pg)
		if err != nil || c.Last == after {
			return err
		}
		if len(c.Delta) > 0 {
			if err := m.checkBookmark(ctx, cm, pg, c.Last); err != nil {
				return err
			}
		}
		accounts, err := m.changedAccounts(c.Delta)
		if err != nil {
			return err
		}
		for _, v := range accounts {
			m.groups[cm.Group(v)].settled.Store(false)
		}
		for _, w := range c.Delta {
			m.received.Add(int64(len(w.Key) + len(w.Value)))
		}
		m.noteChanges(c.Delta)
		if err := m.o.Follow(pg, c.Delta, c.Last); err != nil || !c.More {
			return err
		}
	}
}

// resync replaces a group's copy with a snapshot. For complete, see osd.OSD.FollowSnapshot.
// Called with the group's mu held.
func (m *Mirror) resync(ctx context.Context, cm *objstore.Map, pg uint32) (complete bool, err error) {
	rare.Hit(rare.GroupMirrored)
	m.copying.Add(1)
	defer m.copying.Add(-1)
	g := &m.groups[pg]
	g.copied.Store(false)
	before, err := m.rootDigest(cm, pg)
	if err != nil {
		return false, err
	}
	err = m.Ask(ctx, cm, pg, 0, func(ctx context.Context, leader offsite.OSD) (err error) {
		progressed := false
		complete, err = m.readSnapshot(ctx, leader, pg, func(bytes int) {
			progressed = progressed || bytes > 0
			m.received.Add(int64(bytes))
		})
		if progressed && errors.Is(err, objstore.Unavailable) && !errors.Is(err, context.DeadlineExceeded) {
			g.failures = 0 // the leader has gone, and the next one continues from here
		}
		return err
	})
	after, digestErr := m.rootDigest(cm, pg)
	if digestErr != nil || after != before {
		for other := range m.groups {
			m.groups[other].settled.Store(false)
		}
	}
	m.noteGroup(cm.Meta().Ancestor(pg, m.o.Groups()))
	return complete, errors.Join(err, digestErr)
}

// readSnapshot reads what differs from a leader's snapshot, or all of it from an older OSD.
func (m *Mirror) readSnapshot(ctx context.Context, leader offsite.OSD, pg uint32, count func(bytes int)) (complete bool, err error) {
	opening, cancel := context.WithTimeout(ctx, offsite.OpenTime)
	defer cancel()
	snap, err := leader.OpenState(opening, pg)
	// An older OSD denies clients the services that it does not know. If the credentials
	// are the cause, State fails too.
	if errors.Is(err, objstore.Unsupported) || refused(err) {
		return false, m.o.FollowState(ctx, pg, func(take func(osd.GroupPiece) error) error {
			return leader.State(ctx, pg, func(p osd.GroupPiece) error {
				count(len(p.Key) + len(p.Value))
				return take(p)
			})
		})
	}
	if err != nil {
		return false, err
	}
	defer snap.Close()
	follow := m.o.FollowSnapshot
	if m.seeding.Load() {
		follow = m.o.FollowOutline
	}
	return follow(ctx, pg, offsite.Reader(ctx, snap, offsite.OpenTime, count).Snapshot)
}

// rootDigest hashes the copy of the root volume, if the source group holds that volume.
func (m *Mirror) rootDigest(cm *objstore.Map, pg uint32) (string, error) {
	if pg != cm.Group(objstore.RootVolume) {
		return "", nil
	}
	h := sha256.New()
	err := m.viewRoot(func(v volume.View) error {
		return v.Scan(rootPrefix, nil, func(key, value []byte) bool {
			h.Write(volume.Delta{{Key: key, Value: value}}.AppendTo(nil))
			return true
		})
	})
	return string(h.Sum(nil)), err
}
