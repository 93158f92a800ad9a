// Package mirror keeps a copy of all volumes of a cluster in a store of one host, for
// package ship to bring it outside as it does any such store.
//
// A round asks the leader of each placement group what was committed since the round
// before, and logs that. What is shipped ends with a round (source.go), and at the end
// of one the volumes fit each other: none that has a name is missing, and none is there
// that the root volume has not reserved the id of. For that the root volume, which
// names the accounts, is asked last, and all others once more if an account was made
// or removed meanwhile.
package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

const (
	every   = time.Second     // between rounds
	askTime = 5 * time.Second // for an answer that is no whole state
	atOnce  = 8               // groups
	passes  = 100             // over all groups, while accounts are made
)

// Mirror follows a cluster. Its methods may be called from any goroutine.
type Mirror struct {
	o     *osd.OSD
	conns *osdrpc.Conns
	log   *slog.Logger
	now   atomic.Pointer[objstore.Map]
	leads []atomic.Int32 // OSD that was asked last, by group

	mu     sync.Mutex                     // held during a round, and while a picture begins; before the others
	owed   bool                           // an account was made or removed since all groups were last asked with success
	whole  bool                           // the last round ended
	all    time.Time                      // when the last round began in which all groups answered
	freeMu sync.Mutex                     // a leaf
	freed  map[objstore.VolumeID]struct{} // with bodies to remove outside, maybe

	endMu   sync.Mutex // a leaf
	ends    []end      // from the last that was shipped on
	shipped uint64     // position in the log

	errMu sync.Mutex // a leaf
	err   error
	since time.Time
}

// New makes a Mirror in o, which was opened to follow.
func New(o *osd.OSD, conns *osdrpc.Conns, cm *objstore.Map, log *slog.Logger) (*Mirror, error) {
	m := &Mirror{o: o, conns: conns, log: log, leads: make([]atomic.Int32, objstore.MaxPGs), freed: map[objstore.VolumeID]struct{}{}, owed: true}
	m.now.Store(cm)
	for pg := range o.Groups() {
		if err := m.noteVolumes(uint32(pg)); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// Map is the cluster map that the Mirror goes by.
func (m *Mirror) Map() *objstore.Map { return m.now.Load() }

// SetMap gives the Mirror a newer cluster map.
func (m *Mirror) SetMap(cm *objstore.Map) { m.now.Store(cm) }

// Health is what keeps rounds from ending, or groups from being asked, and since when;
// nil: nothing.
func (m *Mirror) Health() (since time.Time, err error) {
	m.errMu.Lock()
	defer m.errMu.Unlock()
	return m.since, m.err
}

func (m *Mirror) note(err error) {
	m.errMu.Lock()
	defer m.errMu.Unlock()
	if err != nil && m.err == nil {
		m.since = time.Now()
		m.log.Warn("cannot replicate from the cluster; retrying", "err", err)
	}
	if err == nil && m.err != nil {
		m.log.Info("replication from the cluster resumed")
	}
	m.err = err
}

// Begin makes the first round, which takes as long as it takes to copy the cluster.
func (m *Mirror) Begin(ctx context.Context) error {
	for {
		ended, err := m.round(ctx)
		m.note(err)
		if ended {
			return nil
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// Run makes rounds until ctx ends.
func (m *Mirror) Run(ctx context.Context) {
	for pause(ctx) == nil {
		_, err := m.round(ctx)
		if ctx.Err() == nil {
			m.note(err)
		}
	}
}

func pause(ctx context.Context) error {
	t := time.NewTimer(every)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// round brings the copy up to now. It may end though groups did not answer: their
// volumes are as they were before, and the others fit them as long as the accounts are
// the same.
func (m *Mirror) round(ctx context.Context) (ended bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer func() { m.whole = ended }()
	for range passes {
		began, cm := time.Now(), m.now.Load() // one map, so that the groups cover every volume
		away := m.others(ctx, cm)
		accounts, err := m.catchUp(ctx, cm, cm.Group(objstore.RootVolume))
		m.owed = m.owed || accounts
		if err != nil {
			return false, errors.Join(err, away)
		}
		switch {
		case accounts && away == nil:
			continue
		case m.owed && away != nil:
			return false, away
		}
		m.owed = false
		if away == nil {
			m.all = began
		}
		err = m.end(ctx, cm)
		return err == nil, errors.Join(err, away)
	}
	return false, fmt.Errorf("the account list keeps changing: %w", objstore.Unavailable)
}

// others asks all groups but the root volume's.
func (m *Mirror) others(ctx context.Context, cm *objstore.Map) error {
	var g errgroup.Group
	g.SetLimit(atOnce)
	root := cm.Group(objstore.RootVolume)
	errs := make([]error, cm.Meta().PGs)
	for pg := range uint32(cm.Meta().PGs) {
		if pg != root {
			g.Go(func() error { _, errs[pg] = m.catchUp(ctx, cm, pg); return nil })
		}
	}
	g.Wait()
	failed := slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(failed) == 0 {
		return nil
	}
	return fmt.Errorf("cannot replicate %d placement groups; first error: %w", len(failed), failed[0])
}

// end notes that all that was logged until now belongs together.
func (m *Mirror) end(ctx context.Context, cm *objstore.Map) error {
	for pg := range uint32(cm.Meta().PGs) {
		if at, err := m.o.Followed(pg); err != nil || at == (osd.Entry{}) {
			return errors.Join(fmt.Errorf("placement group %d is not fully copied yet: %w", pg, objstore.Unavailable), err)
		}
	}
	for pg := range uint32(m.o.Groups()) {
		if err := m.o.Sync(ctx, pg); err != nil {
			return err
		}
	}
	m.ended(end{m.o.LoggedTo(), m.all})
	return nil
}

// catchUp brings one group up to what its leader has committed, and says whether an
// account was made or removed.
func (m *Mirror) catchUp(ctx context.Context, cm *objstore.Map, pg uint32) (accounts bool, err error) {
	ctx = objstore.WithSplits(ctx, cm.Meta().Splits(pg))
	for more := true; more; {
		at, err := m.o.Followed(pg)
		if err != nil {
			return accounts, err
		}
		var c osd.Changed
		err = m.ask(ctx, pg, func(leader *osdrpc.Conn) (err error) {
			short, cancel := context.WithTimeout(ctx, askTime)
			defer cancel()
			c, err = leader.Changes(short, pg, at)
			return err
		})
		if errors.Is(err, objstore.Stale) {
			m.log.Debug("required log entries are no longer retained; resynchronizing the placement group", "pg", pg, "from", at.Index)
			var changed bool
			changed, err = m.resync(ctx, cm, pg)
			accounts = accounts || changed
		} else if err == nil {
			if more = c.More; c.Last != at {
				err = m.o.Follow(pg, c.Delta, c.Last)
			}
			accounts = m.noteChanges(c.Delta) || accounts
		}
		if err != nil {
			return accounts, fmt.Errorf("placement group %d: %w", pg, err)
		}
	}
	return accounts, nil
}

// ask puts a question to a group's leader, which is looked for among its members.
func (m *Mirror) ask(ctx context.Context, pg uint32, question func(*osdrpc.Conn) error) (err error) {
	cm := m.now.Load()
	members := cm.Acting(cm.Meta(), pg)
	id := int(m.leads[pg].Load())
	for i := range len(members) + 2 {
		var conn *osdrpc.Conn
		if conn, err = m.conns.Conn(id); err == nil {
			err = question(conn)
		}
		if !errors.Is(err, objstore.Elsewhere) && !errors.Is(err, objstore.Unavailable) || ctx.Err() != nil {
			m.leads[pg].Store(int32(id))
			return err
		}
		var other *objstore.LeaderError
		if errors.As(err, &other) && other.Leader >= 0 && other.Leader != id {
			id = other.Leader
		} else if len(members) > 0 {
			id = members[i%len(members)]
		}
	}
	return err
}
