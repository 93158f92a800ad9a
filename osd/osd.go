// Package osd is one object storage daemon: one disk's share of the store.
//
// An OSD keeps replicas of volumes and chunks of file bodies in a directory:
//
//	wal/     the write-ahead log all volume groups share (package wal)
//	chunks/  file bodies in segment files (package chunkstore)
//	db/      the groups' keys and where each chunk lies (package kvdb)
//
// A change of a volume goes through its placement group (group.go): worked out
// by package volume against the group's state, logged through raft, applied to
// a layer in memory (state.go). A flush (flush.go) writes layers, bodies and
// chunk locations down in one go and releases the log before them. What a
// crash leaves is the database of the last flush and the log since then.
//
// Four components own their state and see the OSD through small adapters:
// packages coherence (clients.go), reap (reap.go), recovery (recover.go) and
// scrub (scrub.go).
//
// Goroutines: one syncs the log and tells the groups (sync.go), one flushes
// (flush.go), one removes chunks nobody names any more (reap.go). Open starts
// them, Close ends them and waits. A failed write or sync is final: the OSD
// refuses everything from then on rather than guess what the disk holds.
// The exception is a flush that runs out of space, which is retried (flushstage.go).
package osd

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"pillarbox/internal/simhook"
	"pillarbox/internal/simsync"
	"pillarbox/internal/wallclock"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/coherence"
	"pillarbox/osd/domains"
	"pillarbox/osd/internal/kvdb"
	"pillarbox/osd/reap"
	"pillarbox/osd/recovery"
	"pillarbox/osd/scrub"
	"pillarbox/osd/tier"
	"pillarbox/osd/trash"
	"pillarbox/osd/wal"
)

// Options configure Open.
type Options struct {
	Dir string // the OSD's directory; made if missing
	ID  int
	// Map is the cluster map; the directory is refused if it is another store's.
	// A read-only OSD without one goes by the map it saw last.
	Map      *objstore.Map
	ReadOnly bool // for checking: nothing is changed, nothing can be
	Log      *slog.Logger

	// Peers reaches the other OSDs; nil when there are none, ever.
	Peers Peers

	// Founder says that an empty directory makes all placement groups, this OSD
	// being the only member. One OSD of a cluster does so, once.
	Founder bool

	// Lost are OSDs that are gone for good and not in the map any more: placement groups
	// that cannot decide without them go on with the members that are left. All those
	// must be told.
	Lost []int

	// Reserve is how much of the disk stays free, in bytes: when less is free,
	// what would grow the store fails with NoSpace. Default: a sixteenth of the
	// disk, at least 96 MiB, at most 4 GiB.
	Reserve uint64

	// Unclean says that the state is that of a run which did not end: its files
	// that were open and have no name are removed.
	Unclean bool
	// OpenInodes are still open in a mount that has outlived the previous run. They are
	// not removed.
	OpenInodes []objstore.Ino

	// Follows says that the store only follows another one (follow.go): nothing is
	// changed here but by Follow.
	Follows bool

	// ExpireTrash removes trash entries when their retention ends. Tools that check or
	// restore a store leave it off, because they need a state that does not change.
	ExpireTrash bool

	// Keep, of a store that is shipped outside, is the position in the log from
	// which on it was not shipped yet; nil: it is not shipped. See ship.go.
	Keep *uint64
	// Kept says that bodies of outside pools may lie here; see kept.go.
	Kept bool
	// Shipped, unless nil, returns once the log up to a position is outside; what
	// is Committed waits for it.
	Shipped func(ctx context.Context, upTo uint64) error
	// Grow, unless nil, says why nothing may be taken that makes the store grow, as
	// when too much waits to be shipped: NoSpace, as of a full disk. It is asked often.
	Grow func() error

	// LeftoverAfter is how long a chunk that a dead client never named is kept at
	// least, from when scrub found it on; orphans are kept that long, or a minute.
	// Default: an hour.
	LeftoverAfter time.Duration

	salvaging bool // opened by Salvage
}

// Validate checks the options and fills in defaults.
func (o *Options) Validate() error {
	if o.Dir == "" {
		return errors.New("an OSD needs a directory")
	}
	if o.Map == nil && !o.ReadOnly {
		return errors.New("an OSD needs a cluster map")
	}
	if o.Log == nil {
		o.Log = slog.Default()
	}
	o.LeftoverAfter = cmp.Or(o.LeftoverAfter, recovery.DefaultGrace)
	return nil
}

// OSD is an open object storage daemon.
type OSD struct {
	opt    Options
	log    *slog.Logger
	db     *kvdb.DB
	wal    *wal.Log
	chunks *chunkstore.Store
	groups []atomic.Pointer[group] // nil: no replica here
	table  chunkTable
	zones  zoneTable
	cmap   atomic.Pointer[objstore.Map]
	ticks  atomic.Int64
	ticked atomic.Int64 // when the last tick began, in nanoseconds since started

	hook   *simhook.OSD   // nil outside simulators
	limits simhook.Limits // those of hook

	groupsEnd atomic.Uint32 // no group from this number on has a replica here

	makeMu simsync.Mutex     // while a group is made or removed; before group.mu
	terms  map[uint32]uint64 // of groups without a state here that may not go back in time
	since  map[uint32]wal.LSN
	pulls  pullQueue
	leaves chan *group
	holdMu sync.Mutex
	holds  map[uint64]int // timestamps of the database that are being read; holdMu

	base      snapshot // as of the last flush; changes under flushMu and baseMu
	baseMu    sync.RWMutex
	ts        uint64 // badger timestamp of base
	unflushed atomic.Int64
	full      fullness

	generation nonce // of the volume stamps; constant while the OSD is open

	flushNoSpace atomic.Pointer[error] // of the latest flush that was postponed
	flushFailure atomic.Pointer[error] // flushErr, for readers that cannot wait for flushMu

	pendMu  sync.Mutex
	pending map[*group]struct{}
	late    map[*group]struct{} // have entries for members who need not hear of them at once

	syncing  simsync.Mutex // held while the log is synced and the groups told; before group.mu
	syncNow  chan struct{}
	flushNow chan struct{}
	reaper   *reap.Reaper
	expirer  *trash.Expirer
	clock    *wallclock.Clock
	tiers    *tier.Scheduler
	evicting simsync.Mutex // held by a write that evicts trash; before syncing
	orphans  *recovery.Collector
	recovery *recovery.Recoverer
	sessions *coherence.Sessions
	scrubber *scrub.Scrubber
	domains  *domains.Cache
	settled  chan struct{} // closed when what the last run left is cleared up

	totals      atomic.Pointer[totals] // of base; changes under flushMu
	recountNow  chan struct{}
	flushMu     simsync.Mutex       // one flush at a time
	released    wal.LSN             // the log before is not needed; flushMu
	discardTS   uint64              // holdMu
	garbage     []chunkstore.Loc    // forgotten durably, to be punched; flushMu
	transfers   map[uint32]struct{} // groups that have a transfer record; flushMu
	flushErr    error               // sticky; flushMu
	life        context.Context     // ends with Close
	cancel      context.CancelCauseFunc
	run         *errgroup.Group
	files       simsync.RWMutex // held shared by what walks the database for others; first of all locks
	filesClosed bool
	closeOnce   sync.Once
	closeErr    error
	unclean     bool // the last run did not close properly
	abandonDB   bool // Close leaves the database as a crash would
}

func (o *OSD) member() uint64 { return memberID(o.opt.ID) }

// Open opens an OSD, making it if its directory is empty, and brings back what
// a crash left in the log. Damage is an error wrapping objstore.Corrupt that
// names file and offset.
func Open(ctx context.Context, opt Options) (*OSD, error) {
	if err := opt.Validate(); err != nil {
		return nil, err
	}
	o := &OSD{
		opt: opt, log: opt.Log.With("osd", opt.ID), pending: make(map[*group]struct{}),
		syncNow: make(chan struct{}, 1), flushNow: make(chan struct{}, 1), settled: make(chan struct{}),
	}
	o.recountNow = make(chan struct{}, 1)
	o.hook = simhook.For(opt.Dir)
	o.limits = o.hook.Limits()
	if !opt.ReadOnly {
		o.hook.OnKill(func(drain func()) error { return kill(o, drain) })
	}
	o.table.init()
	clock := clockwork.NewRealClock()
	o.sessions = coherence.NewSessions(opt.ID, coherenceHost{o}, clock, o.log)
	o.domains = domains.New(o.loadDomain)
	o.scrubber = scrub.New(scrubStore{o}, opt.Dir, clock, o.log)
	o.reaper = reap.New(reapStore{o}, reap.Options{ID: opt.ID, SingleNode: opt.Peers == nil, Clock: clock, Log: o.log})
	o.clock = openClock(opt.Dir, o.log)
	o.expirer = trash.NewWithRetentionClock(trashStore{reapStore{o}}, clock, o.clock, o.log)
	o.tiers = tier.New(tierStore{o}, clock, o.log)
	recoveryOpt := recovery.Options{ID: opt.ID, SingleNode: opt.Peers == nil, Clock: clock, Log: o.log}
	o.recovery = recovery.New(recoveryStore{o}, recoveryOpt)
	o.orphans = recovery.NewCollector(recoveryStore{o}, opt.LeftoverAfter, recoveryOpt)
	if opt.Peers == nil {
		o.table.unnamed = make(map[objstore.ChunkID]struct{})
	}
	o.cmap.Store(opt.Map)
	var removing []span
	err := o.open()
	if err == nil {
		removing, err = o.recoverTransfers(ctx)
	}
	if err != nil {
		o.closeFiles()
		return nil, fmt.Errorf("open osd.%d: %w", opt.ID, err)
	}
	if opt.ReadOnly {
		return o, nil
	}
	runCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	o.life, o.cancel = runCtx, cancel
	o.run = &errgroup.Group{}
	if err := o.forgetLost(); err != nil {
		return nil, errors.Join(fmt.Errorf("open osd.%d: %w", opt.ID, err), o.Close())
	}
	o.run.Go(func() error { return o.syncLoop(runCtx) })
	o.run.Go(func() error { o.watchDatabase(runCtx); return nil })
	if err := o.elect(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open osd.%d: %w", opt.ID, err), o.Close())
	}
	for _, sp := range removing {
		if err := o.resumeRemoval(runCtx, sp); err != nil {
			return nil, errors.Join(fmt.Errorf("open osd.%d: %w", opt.ID, err), o.Close())
		}
	}
	var suspects reap.Suspects
	if o.unclean && opt.Peers == nil && !opt.Follows && !opt.salvaging { // elsewhere the sessions outlive a crash
		var err error
		if suspects, err = o.reaper.FindSuspects(opt.OpenInodes...); err != nil {
			return nil, errors.Join(fmt.Errorf("open osd.%d: %w", opt.ID, err), o.Close())
		}
	}
	o.run.Go(func() error { return o.flushLoop(runCtx) })
	if opt.Follows || opt.salvaging { // the reaper must not act on records that are yet to be repaired
		close(o.settled)
	} else {
		o.run.Go(func() error {
			if o.reaper.CleanUp(runCtx, suspects) {
				close(o.settled)
				o.reaper.Run(runCtx)
			}
			return nil
		})
		o.run.Go(func() error { o.scrubber.RunSchedule(runCtx); return nil })
		o.run.Go(func() error { o.scrubber.RunRepairs(runCtx); return nil })
	}
	o.run.Go(func() error { return o.recountLoop(runCtx) })
	o.run.Go(func() error { o.compactLoop(runCtx); return nil })
	o.run.Go(func() error { o.convertLoop(runCtx); return nil })
	o.run.Go(func() error { o.clock.Run(runCtx); return nil })
	if opt.ExpireTrash {
		o.run.Go(func() error { o.expirer.Run(runCtx); return nil })
	}
	if opt.Peers != nil {
		o.run.Go(func() error { return o.tickLoop(runCtx) })
		o.run.Go(func() error { return o.pullLoop(runCtx) })
		o.run.Go(func() error { return o.leaveLoop(runCtx) })
		o.run.Go(func() error { o.recovery.Run(runCtx); return nil })
		o.run.Go(func() error { o.orphans.Run(runCtx); return nil })
	}
	return o, nil
}

func (o *OSD) open() error {
	if err := o.openDB(); err != nil {
		return err
	}
	var err error
	o.chunks, err = chunkstore.Open(chunkstore.Options{Dir: filepath.Join(o.opt.Dir, chunksDir), ReadOnly: o.opt.ReadOnly, Log: o.log})
	if err != nil {
		return err
	}
	o.base = snapshot{db: o.db.Snapshot(o.ts), osd: o}
	if err := o.loadTotals(); err != nil {
		return err
	}
	if o.generation, err = loadGeneration(o.base.db); err != nil {
		return err
	}
	if err := o.zones.load(o.base); err != nil {
		return err
	}
	if err := o.findTransfers(); err != nil {
		return err
	}
	if err := o.checkStore(); err != nil {
		return err
	}
	o.chunks.SetMode(storageMode(o.Map()))
	m, err := o.loadMark()
	if err != nil {
		return err
	}
	if err := o.makeGroups(); err != nil {
		return err
	}
	o.released = m.lsn
	replayed := 0
	o.wal, err = wal.Open(wal.Options{Dir: filepath.Join(o.opt.Dir, walDir), ReadOnly: o.opt.ReadOnly, Keep: (*wal.LSN)(o.opt.Keep), Log: o.log}, m.lsn,
		func(lsn wal.LSN, r wal.Record) error {
			if r.Type == recFlush {
				return o.checkFlushed(r.Payload)
			}
			replayed++
			if o.checkGroup(r.Group) != nil {
				return fmt.Errorf("log record of group %d, the store has %d: %w", r.Group, o.Groups(), objstore.Corrupt)
			}
			if lsn < o.since[r.Group] {
				return nil
			}
			g, err := o.replayed(r.Group)
			if err != nil {
				return err
			}
			return g.replayRecord(lsn, r)
		})
	if err != nil {
		return err
	}
	for _, g := range o.hosted() {
		if g.gap != nil {
			return g.gap
		}
	}
	o.unclean = o.unclean || replayed > 0 || o.opt.Unclean
	if !o.opt.ReadOnly { // first, so that findRecent adopts no record that is to be freed
		if err := o.loadGarbage(); err != nil {
			return err
		}
	}
	o.chunks.SkipSegments(o.lastSegment(m))
	if err := o.findRecent(m); err != nil {
		return err
	}
	if o.opt.ReadOnly {
		return o.replayInto()
	}
	if err := o.ensureTotals(); err != nil {
		return err
	}
	if err := o.table.count(o.totals.Load()); err != nil {
		return err
	}
	if o.opt.Peers != nil {
		return o.recovery.Resume()
	}
	return nil
}

// lastSegment returns the highest segment ID in the flush mark and in the records of
// space to be freed. That segment may have been removed.
func (o *OSD) lastSegment(m mark) uint32 {
	last := max(m.resident.Seg, m.pooled.Seg)
	for _, loc := range o.garbage {
		last = max(last, loc.Seg)
	}
	for z := range o.zones.zones {
		last = max(last, z.Seg)
	}
	return last
}

// checkFlushed compares the database with what the log says was flushed to it.
// Badger cuts its own log at the first broken record without a word.
func (o *OSD) checkFlushed(payload []byte) error {
	if len(payload) != 8 {
		return fmt.Errorf("flush record of %d bytes: %w", len(payload), objstore.Corrupt)
	}
	return publicError(o.db.Reaches(binary.BigEndian.Uint64(payload)))
}

// replayInto applies the log to the state without raft, for a read-only look.
// The only member's log is the truth.
func (o *OSD) replayInto() error {
	for _, g := range o.hosted() {
		if g.last == g.executed || !g.soleVoter() {
			continue // what others may have decided differently is no truth
		}
		entries, err := g.storage.Entries(g.executed+1, g.last+1, 1<<62)
		if err != nil {
			return fmt.Errorf("group %d: read back the log: %w", g.id, err)
		}
		for _, e := range entries {
			if err := g.execute(e); err != nil {
				return fmt.Errorf("group %d: %w", g.id, err)
			}
		}
	}
	return nil
}

func (o *OSD) openDB() error {
	if !o.opt.ReadOnly {
		if err := os.MkdirAll(o.opt.Dir, 0o700); err != nil {
			return fmt.Errorf("create database: %w", err)
		}
	}
	if err := o.full.init(o.opt.Dir, o.opt.Reserve); err != nil {
		return err
	}
	if err := o.full.roomFor(openRoom); err != nil && !o.opt.ReadOnly {
		return err
	}
	if err := refuseUnfinishedSalvage(o.opt.Dir); err != nil && !o.opt.salvaging {
		return err
	}
	lazy := o.opt.Follows && o.opt.Keep == nil // a backup opens its mirror on every run, and reads little of it
	db, err := kvdb.Open(kvdb.Options{Dir: filepath.Join(o.opt.Dir, dbDir), ReadOnly: o.opt.ReadOnly, Lazy: lazy, Log: o.log, MemTable: o.limits.MemTable})
	if err != nil {
		return publicError(err)
	}
	o.db, o.ts, o.unclean = db, db.Version(), db.Unclean()
	return nil
}

// checkStore makes sure that the directory is this store's, claiming a new one,
// and keeps a copy of the map.
func (o *OSD) checkStore() error {
	v, err := o.base.get([]byte{keyStore})
	if err != nil {
		return err
	}
	if v == nil {
		if o.opt.ReadOnly {
			return fmt.Errorf("%s holds no OSD: %w", o.opt.Dir, objstore.NotFound)
		}
		return o.claim()
	}
	have, id, err := decodeStoreRecord(v)
	if err != nil {
		return err
	}
	switch {
	case o.opt.Map == nil:
		o.opt.Map, o.opt.ID = have, id
		o.cmap.Store(have)
		return nil
	case have.FSID != o.opt.Map.FSID || id != o.opt.ID:
		return fmt.Errorf("%s is osd.%d of store %s, not osd.%d of %s: %w", o.opt.Dir, id, have.FSID, o.opt.ID, o.opt.Map.FSID, ErrForeign)
	case have.Meta().InitialPGs() != o.opt.Map.Meta().InitialPGs():
		return fmt.Errorf("%s has %d placement groups, the map says %d: %w", o.opt.Dir, have.Meta().PGs, o.opt.Map.Meta().PGs, ErrForeign)
	case have.Epoch > o.opt.Map.Epoch && o.opt.Peers != nil: // the monitors have forgotten it
		o.opt.Map = have
		o.cmap.Store(have)
		return nil
	case have.Epoch >= o.opt.Map.Epoch || o.opt.ReadOnly:
		return nil
	}
	return o.record(nil)
}

// claim makes a new directory this OSD's.
func (o *OSD) claim() error {
	var kvs []kv
	for i := range o.opt.Map.Meta().InitialPGs() {
		if !o.opt.Founder && o.opt.Peers != nil {
			break
		}
		// Raft wants a first entry that all replicas agree on without having it.
		rec := groupRecord{applied: 1, appliedTerm: 1, term: 1, members: &raftpb.ConfState{Voters: []uint64{o.member()}}}
		kvs = append(kvs, kv{groupKey(uint32(i)), rec.encode()})
	}
	return o.record(kvs)
}

// record writes down the map, and whatever goes with it.
func (o *OSD) record(kvs []kv) error {
	m := o.Map() // before the format, which only grows with it
	v, err := encodeStoreRecord(m, o.opt.ID, o.format())
	if err != nil {
		return err
	}
	b := newBatch(o)
	b.add(append(kvs, kv{[]byte{keyStore}, v}))
	if err := b.commit(); err != nil {
		return fmt.Errorf("claim the database: %w", err)
	}
	o.chunks.SetMode(storageMode(m)) // older programs refuse the directory from now on
	return nil
}

// ErrForeign says that a directory is another store's.
var ErrForeign = errors.New("not this store's")

// advance moves base to the transaction just committed at ts+1.
func (o *OSD) advance() {
	o.ts++
	o.baseMu.Lock()
	o.base.db = o.db.Snapshot(o.ts)
	o.baseMu.Unlock()
}

// flushed is the database as of the last flush, for who is not one.
func (o *OSD) flushed() snapshot {
	o.baseMu.RLock()
	defer o.baseMu.RUnlock()
	return o.base
}

func (o *OSD) loadMark() (mark, error) {
	v, err := o.base.get([]byte{keyMark})
	if err != nil || v == nil {
		return mark{}, err
	}
	return decodeMark(v)
}

func (o *OSD) makeGroups() error {
	const n = objstore.MaxPGs
	o.groups = make([]atomic.Pointer[group], n)
	o.terms, o.since, o.holds = map[uint32]uint64{}, map[uint32]wal.LSN{}, map[uint64]int{}
	o.pulls, o.leaves = newPullQueue(n), make(chan *group, n)
	return o.base.db.Scan([]byte{keyGroup}, nil, func(key, v []byte) error {
		if len(key) != 3 || binary.BigEndian.Uint16(key[1:]) >= n {
			return fmt.Errorf("group key %x: %w", key, objstore.Corrupt)
		}
		i := uint32(binary.BigEndian.Uint16(key[1:]))
		rec, err := decodeGroupRecord(v)
		if err != nil {
			return fmt.Errorf("group %d: %w", i, err)
		}
		o.since[i] = rec.since
		if rec.state != groupWhole {
			o.terms[i] = rec.term
			return nil
		}
		g, err := newGroup(o, i, rec)
		if err != nil {
			return err
		}
		o.addReplica(g)
		return nil
	})
}

// replayed is the group that a record of the log is of. One that the database
// does not know was just becoming a member when the last run ended.
func (o *OSD) replayed(id uint32) (*group, error) {
	if g := o.groups[id].Load(); g != nil {
		return g, nil
	}
	g, err := newGroup(o, id, groupRecord{term: o.terms[id], members: &raftpb.ConfState{}})
	if err == nil {
		o.addReplica(g)
	}
	return g, err
}

// elect starts the groups and waits until those that need nobody else serve.
func (o *OSD) elect(ctx context.Context) error {
	groups := o.hosted()
	for _, g := range groups {
		if err := g.start(); err != nil {
			return err
		}
	}
	for _, g := range groups {
		g.mu.RLock()
		sole := g.soleVoter()
		g.mu.RUnlock()
		for sole {
			o.syncForMe()
			select {
			case <-g.led:
				sole = false
			case <-ctx.Done():
				return fmt.Errorf("elect: %w", context.Cause(ctx))
			case <-time.After(lazySync):
				g.mu.RLock()
				err := g.err
				g.mu.RUnlock()
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Close flushes, stops and closes everything. A later call returns the same.
func (o *OSD) Close() error {
	o.closeOnce.Do(func() {
		o.domains.Close()
		var errs []error
		if !o.opt.ReadOnly {
			if err := o.closingFlush(); err != nil {
				errs = append(errs, err)
			}
			o.cancel(ErrClosed)
			errs = append(errs, o.run.Wait())
			failGroups(o)
		}
		o.closeErr = errors.Join(append(errs, o.closeFiles())...)
	})
	return o.closeErr
}

// closingFlush removes what was stored in vain and flushes. On a disk without
// room it leaves everything to the log and the next start.
func (o *OSD) closingFlush() error {
	err := errors.Join(o.reapUnnamed(), o.flushAll())
	if err == nil {
		err = o.full.roomFor(dbRoom) // closing the database writes a table
	}
	if errors.Is(err, errNoRoom) {
		o.log.Warn("closing without a flush; the next start will replay the log", "err", err)
		o.abandonDB = true
		return nil
	}
	select {
	case <-o.settled:
	default: // the next start goes on with what the last run had left
		o.abandonDB = o.unclean
	}
	return err
}

// ErrClosed is the cause of failures after Close.
var ErrClosed = errors.New("osd closed")

func (o *OSD) closeFiles() error {
	o.files.Lock()
	defer o.files.Unlock()
	o.filesClosed = true
	var errs []error
	if o.wal != nil {
		errs = append(errs, o.wal.Close())
	}
	if o.chunks != nil {
		errs = append(errs, o.chunks.Close())
	}
	if o.db != nil && !o.abandonDB {
		errs = append(errs, o.db.Close())
	}
	return errors.Join(errs...)
}

// View runs fn on a group's state, which does not change meanwhile. fn must not
// keep the view. Only a leader, or a read-only OSD, has a state worth asking;
// unlike what clients read, it may know changes that are not committed.
func (o *OSD) View(pg uint32, fn func(volume.View) error) error {
	g, err := o.group(pg)
	if err != nil {
		return err
	}
	g.mu.RLock()
	defer g.mu.RUnlock()
	if err := g.canLead(); err != nil && !o.opt.ReadOnly {
		return err
	}
	return fn(&g.st)
}
