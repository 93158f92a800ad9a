// Package mirror keeps a copy of all volumes of a cluster in a store of one host, for
// package ship to bring it outside as it does any such store.
//
// A round asks the leader of each placement group for the changes since the previous
// round, and logs them (group.go). What is shipped ends with a round (source.go). At the
// end of a round the volumes agree with the root volume: no named volume is missing, and
// no volume exists whose ID the root volume has not reserved (round.go).
package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

const (
	every    = time.Second      // between rounds
	askTime  = 5 * time.Second  // for an answer that is no whole state
	openTime = 30 * time.Second // for opening a snapshot
	atOnce   = 8                // groups
)

// source is an OSD of the cluster.
type source interface {
	Changes(ctx context.Context, pg uint32, after osd.Entry) (osd.Changed, error)
	OpenState(ctx context.Context, pg uint32) (osd.Snapshot, error)
	State(ctx context.Context, pg uint32, take func(osd.GroupPiece) error) error
	Apply(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change, p objstore.Promise) (objstore.Result, error)
}

// Mirror follows a cluster. Its methods may be called from any goroutine.
type Mirror struct {
	o      *osd.OSD
	dial   func(id int) (source, error)
	log    *slog.Logger
	now    atomic.Pointer[objstore.Map]
	groups []group // by number

	copying  atomic.Int32 // snapshots that are being read
	received atomic.Int64 // bytes

	mu     sync.Mutex                     // held during a round, and while a picture begins; before the others
	whole  bool                           // the last round ended
	all    time.Time                      // when the last round began in which all groups answered
	freeMu sync.Mutex                     // a leaf
	freed  map[objstore.VolumeID]struct{} // with bodies to remove outside, maybe
	listed map[uint32]bool                // the local groups that freed covers

	endMu   sync.Mutex // a leaf
	ends    []end      // from the last that was shipped on
	shipped uint64     // position in the log

	errMu sync.Mutex // a leaf
	err   error
	since time.Time
}

// New makes a Mirror in o, which was opened to follow.
func New(o *osd.OSD, conns *osdrpc.Conns, cm *objstore.Map, log *slog.Logger) (*Mirror, error) {
	m := &Mirror{o: o, log: log, groups: make([]group, objstore.MaxPGs), freed: map[objstore.VolumeID]struct{}{}, listed: map[uint32]bool{}}
	m.dial = func(id int) (source, error) { return conns.Conn(id) }
	m.now.Store(cm)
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

// Run makes rounds until ctx ends.
func (m *Mirror) Run(ctx context.Context) {
	for pause(ctx) == nil {
		_, err := m.round(ctx, m.now.Load())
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

// ask puts a question to a group's leader, which is looked for among its members.
func (m *Mirror) ask(ctx context.Context, pg uint32, question func(source) error) (err error) {
	cm := m.now.Load()
	members := cm.Acting(cm.Meta(), pg)
	id := int(m.groups[pg].leader.Load())
	for i := range len(members) + 2 {
		var conn source
		if conn, err = m.dial(id); err == nil {
			err = question(conn)
		}
		if !errors.Is(err, objstore.Elsewhere) && !errors.Is(err, objstore.Unavailable) || ctx.Err() != nil {
			m.groups[pg].leader.Store(int32(id))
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
