package mon

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/semaphore"

	"pillarbox/mon/balance"
	"pillarbox/mon/internal/access"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/etcddb"
	"pillarbox/mon/internal/expiring"
	"pillarbox/mon/internal/failure"
	"pillarbox/mon/internal/migration"
	"pillarbox/mon/internal/offsite"
	"pillarbox/mon/internal/s3users"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/internal/stops"
	"pillarbox/objstore"
)

const (
	maxSession = objstore.MaxSession
)

// ErrClosed is the cause of failures after Close.
var ErrClosed = etcddb.ErrClosed

// Monitor is an open monitor.
type Monitor struct {
	Access  *access.Service
	Users   *s3users.Service
	Offsite *offsite.Service

	log      *slog.Logger
	db       *etcddb.DB
	outAfter time.Duration
	restored bool // see Options
	version  string
	started  time.Time
	startRev int64 // of the database; see noteOldReports

	unrenewed   atomic.Pointer[string] // see Unrenewed
	outage      status.OutageTimer
	epochAge    epochAge
	mapAge      epochTimer
	settleAfter atomic.Pointer[time.Time] // see settleHolders
	stops       *stops.Service

	maps     mapCache
	beats    *expiring.Table
	decoded  reportCache
	edits    chan *osdEdit
	sessions *semaphore.Weighted // concurrent writes of the counter would make each other retry

	clocks clockTable
	down   failure.DownTimer
	quorum quorumProbe

	s3Budget int64 // maxS3Bytes, except in tests

	run    context.Context // of the watches; ends with Close
	cancel context.CancelCauseFunc

	mu      sync.Mutex // orders Watch and Close; a leaf
	closed  bool
	watches sync.WaitGroup
}

// Open opens a monitor, making a new store's map if its directory is new.
// Corrupt: the directory is damaged. Unsupported: the map is of a newer format.
func Open(ctx context.Context, opt Options) (*Monitor, error) {
	opt = opt.withDefaults()
	if err := opt.Validate(); err != nil {
		return nil, fmt.Errorf("monitor options: %w", err)
	}
	log := opt.Log.With("mon", 0)
	d, err := etcddb.Open(ctx, opt.Dir, opt.Peer, log)
	if err != nil {
		return nil, err
	}
	m := &Monitor{log: log, db: d, outAfter: opt.OutAfter, restored: opt.Restored, version: opt.Version, started: time.Now()}
	m.run, m.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	m.startRev = d.Etcd.Server.KV().Rev()
	m.s3Budget = maxS3Bytes
	m.edits, m.sessions = make(chan *osdEdit), semaphore.NewWeighted(1)
	m.Access = &access.Service{DB: m.db, Map: m.Map, Now: m.now, Log: log, Member: d.Etcd.Server.MemberID().String(), AuditLimit: access.MaxAuditEntries, Saving: semaphore.NewWeighted(1)}
	m.Users = &s3users.Service{
		DB: m.db, CA: m.Access.CA, Changing: semaphore.NewWeighted(1), CheckSpace: m.checkS3Space,
	}
	m.Offsite = &offsite.Service{DB: d, Now: m.now, Access: m.Access, RecordRun: m.recordRun, Update: m.Update}
	m.stops = &stops.Service{DB: d, Now: m.now, Log: log, Runs: m.currentRuns}
	if err = m.bootstrap(ctx, opt); err == nil && (opt.Peer == nil || opt.Seed != nil) {
		err = migrateAlone(ctx, m) // otherwise Serve does it
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the monitor in %s: %w", opt.Dir, err), m.Close())
	}
	if opt.Peer == nil { // otherwise Serve does it
		if err := recordPreserved(ctx, m); err != nil {
			log.Warn("cannot record the upgrade; until the next start, rollbacks cannot verify newer mail", "err", err)
		}
	}
	m.beats = expiring.New(m.db.Client, failure.BeatTTL*time.Second)
	m.watches.Go(func() { m.beats.Run(m.run) })
	m.watches.Go(m.runEdits)
	m.watches.Go(func() { runCountdown(m) })
	m.watches.Go(func() { m.Access.KeepContacts(m.run) })
	if opt.Peer != nil {
		m.watches.Go(func() { m.quorum.run(m.run, log, m.confirmQuorum) })
	}
	return m, nil
}

// bootstrap writes the map of a new store; an old one is only looked at.
func (m *Monitor) bootstrap(ctx context.Context, opt Options) error {
	// An existing store needs no write, which a monitor with a full database would refuse.
	if res, err := m.db.Client.Get(ctx, db.KeyMap); err == nil && len(res.Kvs) > 0 {
		_, err = parseMap(res.Kvs[0].Value)
		return err
	}
	fresh, err := newMap(opt)
	if err != nil {
		return err
	}
	session := uint64(0)
	if opt.Seed != nil {
		fresh, session = opt.Seed.Map.Clone(), opt.Seed.Session
		fresh.Revoked = nil // they concern another certificate authority

		fresh.Shortenings = nil // they may have been canceled since
		fresh.LostFiles = nil   // a restored store may have their data
		if err := fresh.Validate(); err != nil {
			return err
		}
	}
	sealed, err := db.SealMap(fresh)
	if err != nil {
		return err
	}
	res, err := m.db.Client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(db.KeyMap), "=", 0), clientv3.Compare(clientv3.CreateRevision(db.KeySession), "=", 0)).
		Then(clientv3.OpPut(db.KeyMap, sealed), clientv3.OpPut(db.KeySession, db.Seal(db.KeySession, strconv.AppendUint(nil, session, 10)))).Commit()
	if err != nil {
		return fmt.Errorf("make the cluster map: %w", err)
	}
	if res.Succeeded {
		m.log.Info("created a new store", "fsid", fresh.FSID, "volume_depth", fresh.VolumeDepth)
		return nil
	}
	_, err = m.Map(ctx)
	return err
}

// newMap is the map of a new store: in one process, or of a cluster that its
// OSDs have yet to join.
func newMap(opt Options) (*objstore.Map, error) {
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	m := &objstore.Map{FSID: opt.FSID, Epoch: 1, VolumeDepth: opt.VolumeDepth, Autoscale: opt.Cluster}
	size, minSize := 3, 2
	if !opt.Cluster {
		size, minSize = 1, 1
		m.OSDs = []objstore.OSDInfo{{ID: 0, Host: host, Weight: 1, Up: true, In: true}}
	}
	m.Pools = []objstore.Pool{
		{ID: 0, Name: "meta", Kind: objstore.MetaPool, Size: size, MinSize: minSize, PGs: 64},
		{ID: 1, Name: "data", Kind: objstore.DataPool, Size: size, MinSize: minSize, PGs: 128, ChunkSize: objstore.ChunkSize},
	}
	migration.Apply(m)
	startTrash(m, opt.TrashRetention)
	if opt.Compress {
		m.Compression.Mode = objstore.CompressionOn
	}
	return m, m.Validate()
}

// NewFSID makes an identity for a new store: a random UUID (version 4).
func NewFSID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// Map is the cluster map as a majority of the monitors has it now.
func (m *Monitor) Map(ctx context.Context) (*objstore.Map, error) {
	cm, _, err := m.get(ctx)
	return cm, err
}

// get returns the map and the revision of the last change of its key.
func (m *Monitor) get(ctx context.Context) (*objstore.Map, int64, error) {
	kv, _, err := m.read(ctx)
	if err != nil {
		return nil, 0, err
	}
	cm, err := parseMap(kv.Value)
	return cm, kv.ModRevision, err
}

// read returns the map's record and the database's current revision. A watch starts there,
// because the revision of the last change may have been compacted.
func (m *Monitor) read(ctx context.Context) (kv *mvccpb.KeyValue, now int64, err error) {
	res, err := m.db.Client.Get(ctx, db.KeyMap)
	if err != nil {
		return nil, 0, fmt.Errorf("read the cluster map: %w", m.db.Cause(err))
	}
	if len(res.Kvs) == 0 {
		return nil, 0, fmt.Errorf("read the cluster map: it is missing: %w", objstore.Corrupt)
	}
	return res.Kvs[0], res.Header.Revision, nil
}

func parseMap(sealed []byte) (*objstore.Map, error) {
	b, err := db.Unseal(db.KeyMap, sealed)
	if err != nil {
		return nil, fmt.Errorf("read the cluster map: %w", err)
	}
	cm, err := objstore.ParseMap(b)
	if err != nil {
		return nil, err
	}
	if cm.DaemonFormat > objstore.MapFormat {
		return nil, fmt.Errorf("the cluster map has format %d, but this program reads up to %d; upgrade it: %w", cm.DaemonFormat, objstore.MapFormat, objstore.Unsupported)
	}
	return cm, nil
}

// Update changes the map with fn and gives it the next epoch; it returns the
// new map. fn may be called several times, for others change it, too. An error
// of fn is returned and changes nothing. NotPermitted: the change needs the
// migration, and an older program runs.
func (m *Monitor) Update(ctx context.Context, fn func(*objstore.Map) error) (*objstore.Map, error) {
	for {
		cm, rev, err := m.current(ctx)
		if err != nil {
			return nil, err
		}
		epoch := cm.Epoch
		prev := cm.Clone()
		if err := fn(cm); err != nil {
			return nil, err
		}
		cm.Epoch = epoch + 1
		if cm.NeededFormat() > cm.Format {
			if err := migrateMap(ctx, m, cm); err != nil {
				return nil, err
			}
		}
		if err := cm.Validate(); err != nil {
			return nil, err
		}
		balance.Carry(prev, cm)
		ok, err := storeMap(ctx, m, prev, cm, rev)
		if err != nil {
			return nil, fmt.Errorf("change the cluster map: %w", err)
		}
		if ok {
			return cm, nil
		}
	}
}

// sessionFloor is the least id of a session that begins now: one more each minute. A
// monitor from a backup does not know which ids were given out since, and who had one that
// another has or had would be taken for that one. It ends at three quarters of all ids, so that a
// clock that is wrong by decades leaves some.
func sessionFloor(now time.Time) uint64 {
	const zero = 1767225600 // 2026-01-01
	return uint64(min(max(now.Unix()-zero, 0)/60, int64(maxSession/4*3)))
}

// NewSession gives out a session id: greater than every one before it, for the
// life of the store.
func (m *Monitor) NewSession(ctx context.Context) (uint64, error) {
	cm, _, err := m.current(ctx)
	if err == nil && cm.Site.FirstSession > 0 { // rebuilt monitors may have a lower counter
		_, err = raiseSession(ctx, m, cm.Site.FirstSession-1)
	}
	if err != nil {
		return 0, fmt.Errorf("new session: %w", err)
	}
	for {
		if id, err := m.session(ctx, 0); err != nil || cm.Site == (objstore.Site{}) || id%2 == cm.Site.Parity {
			return id, err
		}
	}
}

// lastSession returns the session counter and its revision.
func (m *Monitor) lastSession(ctx context.Context) (last uint64, rev int64, _ error) {
	res, err := m.db.Client.Get(ctx, db.KeySession)
	if err != nil {
		return 0, 0, m.db.Cause(err)
	}
	if len(res.Kvs) == 0 {
		return 0, 0, fmt.Errorf("the counter is missing: %w", objstore.Corrupt)
	}
	b, err := db.Unseal(db.KeySession, res.Kvs[0].Value)
	if err != nil {
		return 0, 0, err
	}
	if last, err = strconv.ParseUint(string(b), 10, 64); err != nil {
		return 0, 0, fmt.Errorf("counter %q: %w", b, objstore.Corrupt)
	}
	return last, res.Kvs[0].ModRevision, nil
}

// session gives out an id after leaving some out.
func (m *Monitor) session(ctx context.Context, skip uint64) (uint64, error) {
	if err := m.sessions.Acquire(ctx, 1); err != nil {
		return 0, fmt.Errorf("new session: %w", err)
	}
	defer m.sessions.Release(1)
	for {
		last, rev, err := m.lastSession(ctx)
		if err != nil {
			return 0, fmt.Errorf("new session: %w", err)
		}
		if last+skip >= maxSession {
			return 0, fmt.Errorf("new session: all %d ids are used up: %w", uint64(maxSession), objstore.NoSpace)
		}
		next := max(last+1, sessionFloor(m.now())) + skip
		ok, err := m.swap(ctx, db.KeySession, rev, strconv.AppendUint(nil, next, 10))
		if err != nil {
			return 0, fmt.Errorf("new session: %w", err)
		}
		if ok {
			return next, nil
		}
	}
}

// swap sets a key unless it has changed since revision rev. On return it is in
// the log and in the database, so that a log that loses it is found out.
func (m *Monitor) swap(ctx context.Context, key string, rev int64, value []byte) (bool, error) {
	return m.db.Commit(ctx, key, rev, clientv3.OpPut(key, db.Seal(key, value)))
}

// Close ends the monitor and waits for everything it started. A later call
// does nothing.
func (m *Monitor) Close() error {
	m.mu.Lock()
	was := m.closed
	m.closed = true
	m.mu.Unlock()
	if was {
		return nil
	}
	m.db.BeginClose()
	m.cancel(ErrClosed)
	m.watches.Wait()
	return m.db.Close()
}
