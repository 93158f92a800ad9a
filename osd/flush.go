package osd

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"pillarbox/internal/invariant"
	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/internal/kvdb"
	"pillarbox/osd/wal"
)

const (
	flushEvery = 5 * time.Second // a change reaches the database within this
	flushSoft  = 16 << 20        // unflushed bytes that start a flush early
	flushHard  = 48 << 20        // unflushed bytes at which changes wait for a flush

	logRoom = 4 << 20 // room in the log at which changes ask whether it can grow

	// One group's layer has to fit one transaction of the database.
	layerKeys = 12000
	layerMeta = 2 << 20
)

// afterApply starts what a change makes due.
func (o *OSD) afterApply(delta volume.Delta) {
	if o.unflushed.Load() > cmp.Or(o.limits.FlushSoft, flushSoft) {
		kick(o.flushNow)
	}
	freed := false
	for _, w := range delta {
		if vol, ok := volume.ParseTrashKey(w.Key); ok {
			o.expirer.Changed(vol)
		} else if vol, ok := volume.ParseFreedKey(w.Key); ok && w.Value != nil && !freed {
			o.reaper.CheckVolume(vol)
			freed = true
		}
	}
}

// waitRoom waits until the group's layer can take another change, and makes sure
// that the log can. Called with mu held; it gives mu up while it waits.
func (g *group) waitRoom() error {
	maxKeys, maxBytes := cmp.Or(g.osd.limits.LayerKeys, layerKeys), cmp.Or(g.osd.limits.FlushHard, flushHard)
	for g.err == nil && (g.st.active.keys.Len() > maxKeys || g.st.active.meta > layerMeta || g.osd.unflushed.Load() > maxBytes) {
		if err := g.osd.roomToFlush(); err != nil {
			return err
		}
		before := g.osd.flushNoSpace.Load()
		kick(g.osd.flushNow)
		rare.Hit(rare.FlushAwaited)
		g.room.Wait()
		if now := g.osd.flushNoSpace.Load(); now != before {
			return *now
		}
	}
	if g.err == nil && g.osd.wal.Room() < logRoom {
		// A log that cannot grow has failed for good.
		err := g.osd.reserveLog(logRoom)
		if err != nil && g.osd.opt.Keep != nil {
			g.osd.wal.GiveUp() // mail comes before what waits to be shipped
			kick(g.osd.flushNow)
		}
		return err
	}
	return g.err
}

func (o *OSD) flushLoop(ctx context.Context) error {
	tick := time.NewTicker(cmp.Or(o.limits.FlushEvery, flushEvery))
	defer tick.Stop()
	waited := false
	for {
		select {
		case <-tick.C:
		case <-o.flushNow:
		case <-ctx.Done():
			return nil
		}
		err := o.flush(ctx)
		waits := errors.Is(err, errNoRoom)
		switch {
		case waits && !waited:
			o.log.Warn("flush waits for room on the disk", "err", err)
		case err != nil && !waits && ctx.Err() == nil:
			o.log.Error("flush failed; no further change is accepted", "err", err)
		}
		waited = waits
	}
}

// flushAll brings everything to the database, also what an earlier flush left to free.
func (o *OSD) flushAll() error {
	if err := o.flush(context.Background()); err != nil {
		return err
	}
	return o.flush(context.Background())
}

// flush writes all that changed since the last one to the database and lets go
// of the log before it. With too little room on the disk it does nothing but
// say so (errNoRoom): the log has everything, and a later one makes up for it.
func (o *OSD) flush(ctx context.Context) error {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	return o.flushOnce(ctx)
}

// flushHeld flushes if that gives back room on the disk. It waits for a flush under way, which may have done so.
func (o *OSD) flushHeld(ctx context.Context) error {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	o.table.mu.RLock()
	chunks := len(o.table.dropped) + len(o.table.replaced)
	o.table.mu.RUnlock()
	if chunks > 0 || slices.ContainsFunc(o.hosted(), (*group).frees) {
		return o.flushOnce(ctx)
	}
	return nil
}

// frees says whether the next flush removes bodies of the group.
func (g *group) frees() bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.st.active.frees
}

// flushOnce is flush with flushMu held.
func (o *OSD) flushOnce(ctx context.Context) error {
	if o.flushErr != nil {
		return o.flushErr
	}
	err := o.roomToFlush()
	if err != nil {
		o.postponeFlush(err)
		return err
	}
	if err = o.flushLocked(ctx); errors.Is(err, errNoRoom) {
		o.postponeFlush(err)
		return err
	}
	if err != nil {
		return o.failFlush(err)
	}
	return nil
}

// failFlush makes the OSD refuse all further changes. Called with flushMu held.
func (o *OSD) failFlush(err error) error {
	o.fail(fmt.Errorf("flush: %w", err))
	return o.flushErr
}

// fail stops the OSD's groups for good. Called with flushMu held.
func (o *OSD) fail(err error) {
	rare.Hit(rare.FlushFailed)
	o.flushErr = err
	o.flushFailure.Store(new(o.flushErr))
	for _, g := range o.hosted() {
		g.mu.Lock()
		g.fail(o.flushErr)
		g.mu.Unlock()
	}
}

func (o *OSD) flushLocked(ctx context.Context) error {
	// Everything logged before cut is in a layer that freeze takes, for a group
	// logs and applies under one hold of its lock; or it is not committed yet, and
	// the group says from where on it still needs the log.
	cut := o.wal.End()
	frozen, cut := o.freeze(cut)
	m, pooled, replaced := o.freezeChunks()
	if len(frozen) == 0 && len(pooled[0])+len(pooled[1])+len(replaced)+len(o.garbage) == 0 {
		return nil
	}
	frozen, whole, err := o.awaitFrozen(ctx, frozen)
	if err != nil {
		return err
	}
	if !whole {
		rare.Hit(rare.FlushSkipsGroup)
		cut = o.released // what was undone is still wanted from the log
	}
	// The next start needs the header of the segment at cut, and the shipper all records before it.
	if _, err := o.wal.Sync(cut); err != nil {
		return err
	}
	m.lsn = cut
	b := newBatch(o)
	writes, err := b.stage(frozen)
	if errors.Is(err, objstore.NoSpace) {
		return b.rollBack(frozen, replaced, err)
	}
	if err != nil {
		return err
	}
	b.table(pooled, o.garbage)
	b.forgetCopies(replaced)
	for _, w := range writes {
		b.add(w)
	}
	m.resident = o.chunks.Position(chunkstore.Resident)
	b.add([]kv{{[]byte{keyMark}, m.encode()}})
	if err := b.commit(); err != nil {
		return err
	}
	if err := o.startChildren(frozen); err != nil {
		return err
	}
	o.finishFlush(frozen)
	flushed := wal.Record{Type: recFlush, Payload: binary.BigEndian.AppendUint64(nil, o.ts)}
	if _, _, err := o.wal.Append(flushed); err != nil {
		return err
	}
	o.garbage = b.freed
	if err := o.chunks.Free(b.freed); err != nil {
		o.log.Warn("space of removed chunks not given back yet", "err", err)
	}
	if invariant.Enabled {
		if err := checkRelease(o.hosted(), cut); err != nil {
			return err
		}
	}
	o.released = cut
	return o.wal.Release(cut)
}

// frozenGroup is a group with the layer that a flush writes down.
type frozenGroup struct {
	g  *group
	l  *layer
	at moment
}

// freeze puts a fresh layer on top of every group that changed, and says from
// where on the log is still needed afterwards.
func (o *OSD) freeze(cut wal.LSN) ([]frozenGroup, wal.LSN) {
	var frozen []frozenGroup
	for _, g := range o.hosted() {
		g.mu.Lock()
		if g.err == nil && (g.st.active.last > 0 || g.hardDirty) {
			if g.st.active.last == 0 {
				g.st.active.last, g.st.active.term = g.hard.applied, g.hard.appliedTerm
			}
			g.st.frozen, g.st.active = g.st.active, &layer{}
			g.hardDirty = false
			frozen = append(frozen, frozenGroup{g, g.st.frozen, g.moment(g.st.frozen.last)})
			g.room.Broadcast()
		}
		// Executed entries stay listed until they are flushed, because a deposed leader undoes them.
		for len(g.tail) > 0 && g.tail[0].index <= g.hard.applied {
			g.tail = g.tail[1:]
		}
		// A follower's log is ahead of its state, and a failed group's state is not flushed.
		flushed := g.executed
		if g.err != nil {
			flushed = g.hard.applied
		}
		if i := slices.IndexFunc(g.tail, func(p place) bool { return p.index > flushed }); i >= 0 {
			cut = min(cut, g.tail[i].lsn)
		}
		g.mu.Unlock()
	}
	return frozen, cut
}

// commitTime is how long a flush waits for what it froze to be committed.
const commitTime = time.Second

// awaitFrozen waits until all that is frozen is committed. A group where that
// takes long, or whose leader undid it having lost the lead, is left out, and
// whole is false: other members may need this flush before they can commit. The
// end of ctx has the same effect, because an error would fail the whole OSD.
func (o *OSD) awaitFrozen(ctx context.Context, frozen []frozenGroup) (kept []frozenGroup, whole bool, err error) {
	whole = true
	short, cancel := context.WithTimeout(ctx, commitTime)
	defer cancel()
	for _, f := range frozen {
		err := f.g.wait(short, f.at)
		f.g.mu.Lock()
		committed := f.g.committed >= f.l.last
		switch {
		case f.g.st.frozen != f.l:
			whole = false
		case err == nil || committed:
			kept = append(kept, f)
		case o.life.Err() == nil && (short.Err() != nil || errors.Is(err, objstore.Elsewhere)):
			f.g.thaw()
			whole = false
		default:
			f.g.mu.Unlock()
			return nil, false, err
		}
		f.g.mu.Unlock()
	}
	return kept, whole, nil
}

// thaw makes the frozen layer a part of the active one again. Called with mu held.
func (g *group) thaw() {
	under, over := g.st.frozen, g.st.active
	before := under.meta + under.bodies + over.meta + over.bodies
	over.keys.Scan(func(key string, value []byte) bool {
		under.put(volume.Write{Key: []byte(key), Value: value})
		return true
	})
	if over.last > 0 {
		under.last, under.term = over.last, over.term
	}
	under.splits = append(under.splits, over.splits...)
	g.st.active, g.st.frozen = under, nil
	g.hardDirty = true
	g.osd.unflushed.Add(int64(under.meta + under.bodies - before))
}

// freezeChunks takes what is new of pooled chunks, with the position it reaches to.
func (o *OSD) freezeChunks() (m mark, pooled [2]map[objstore.ChunkID]chunkstore.Loc, replaced []chunkstore.Loc) {
	t := &o.table
	t.moving.Lock()
	defer t.moving.Unlock()
	m.pooled = o.chunks.Position(chunkstore.Pooled)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writing = [2]map[objstore.ChunkID]chunkstore.Loc{t.recent, t.dropped}
	replaced = t.replaced
	t.init()
	return m, t.writing, replaced
}

// finishFlush makes the database as committed the base of all groups.
func (o *OSD) finishFlush(frozen []frozenGroup) {
	t := &o.table
	t.mu.Lock()
	t.base, t.writing = o.base, [2]map[objstore.ChunkID]chunkstore.Loc{}
	t.mu.Unlock()
	took := make(map[*group]*layer, len(frozen))
	for _, f := range frozen {
		took[f.g] = f.l
	}
	for _, g := range o.hosted() {
		g.mu.Lock()
		g.st.base = o.base
		if l := took[g]; l != nil {
			g.st.frozen = nil
			g.hard.applied, g.hard.appliedTerm, g.hard.stride = l.last, l.term, l.strideAfter(g.hard.stride)
			o.unflushed.Add(-int64(l.meta + l.bodies))
			g.compact()
		}
		g.room.Broadcast()
		g.mu.Unlock()
	}
	o.holdTS(o.ts, 0)
}

// compact lets go of log entries that are in the database, but for some that
// members who are a little behind will want. Called with mu held.
func (g *group) compact() {
	to := g.hard.applied
	if to == 0 {
		return
	}
	if _, err := g.storage.CreateSnapshot(to, g.hard.members, nil); err != nil && !errors.Is(err, raft.ErrSnapOutOfDate) {
		g.osd.log.Warn("note the state's place in the log", "pg", g.id, "err", err)
		return
	}
	if !g.soleVoter() {
		keep, tail := to, g.tailTo(to)
		g.rn.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			if g.present(id) && p.State == tracker.StateReplicate {
				keep = min(keep, max(p.Match, to-min(to, cmp.Or(g.osd.limits.KeepEntries, keepEntries))))
			} else {
				keep = min(keep, max(p.Match, tail))
			}
		})
		to = keep
	}
	to = g.keepFollowed(g.keepPinned(to))
	if first, err := g.storage.FirstIndex(); err != nil || to < first {
		return
	}
	if err := g.storage.Compact(to); err != nil {
		g.osd.log.Warn("compact the log", "pg", g.id, "err", err)
	}
}

// What is kept in memory of the log for members that are behind. Those that are away would else need the
// whole state when they are back, after a restart of some seconds.
const (
	keepEntries = 4096
	keepBytes   = 256 << 10 // of a group, for who is away
)

// tailTo is the entry behind which the log up to another one has at most keepEntries entries, and keepBytes.
func (g *group) tailTo(to uint64) uint64 {
	first, err := g.storage.FirstIndex()
	if err != nil || first > to {
		return to
	}
	list, err := g.storage.Entries(max(first, to-min(to, cmp.Or(g.osd.limits.KeepEntries, keepEntries))+1), to+1, math.MaxUint64)
	if err != nil {
		return to
	}
	for bytes := 0; len(list) > 0; list = list[:len(list)-1] {
		last := list[len(list)-1]
		if bytes += len(last.GetData()); bytes > cmp.Or(g.osd.limits.KeepBytes, keepBytes) {
			return last.GetIndex()
		}
		to = last.GetIndex() - 1
	}
	return to
}

// holdTS counts who reads the database as of a timestamp, and lets it forget
// what nobody can read any more.
func (o *OSD) holdTS(ts uint64, n int) {
	o.holdMu.Lock()
	defer o.holdMu.Unlock()
	if o.holds[ts] += n; o.holds[ts] == 0 {
		delete(o.holds, ts)
	}
	discard := o.discardTS
	if n == 0 {
		discard = ts
	}
	for held := range o.holds {
		discard = min(discard, held)
	}
	if discard > o.discardTS {
		o.discardTS = discard
		o.db.DiscardBefore(discard)
	}
}

type kv struct{ key, value []byte } // a nil value deletes

// batch collects a flush and commits it in as few transactions as it fits.
// What add gets in one call stays in one transaction.
type batch struct {
	osd   *OSD
	txn   *kvdb.Txn
	count int64
	size  int64
	ts    uint64
	freed []chunkstore.Loc // to be punched once all is committed
	loose int              // bytes of bodies appended since the last sync
	err   error

	start  chunkstore.Position // of the bodies that stage appends
	totals *totals             // as of the latest write; nil while the OSD opens without valid ones

	zones, changedZones map[chunkstore.Zone]zoneUse // changed by the transaction, and by the batch

	volumes   changedVolumes // by the transaction
	relocates bool           // the batch only moves bodies, so it changes no volume
}

func newBatch(o *OSD) *batch {
	return &batch{
		osd: o, ts: o.ts, txn: o.db.Begin(o.ts), totals: o.totals.Load().clone(),
		zones: map[chunkstore.Zone]zoneUse{}, changedZones: map[chunkstore.Zone]zoneUse{}, volumes: changedVolumes{},
	}
}

func (b *batch) add(kvs []kv) {
	if b.err != nil {
		return
	}
	var size int64
	for _, e := range kvs {
		size += int64(len(e.key)+len(e.value)) + 32
	}
	n := int64(len(kvs)) // each may also change two zone records and a stamp
	maxCount, maxSize := b.osd.db.Limits()
	if b.count > 0 && (b.count+4*n > maxCount-16 || b.size+size+n*(2*zoneWriteSize+changeWriteSize)+b.totals.maxSize() > maxSize-4096) {
		rare.Hit(rare.BatchDivided)
		b.next()
	}
	for _, e := range kvs {
		if b.err = b.account(e); b.err != nil {
			return
		}
		if !b.relocates && b.volumes.note(e.key) {
			b.count, b.size = b.count+1, b.size+changeWriteSize
		}
		if b.err = b.txn.Put(e.key, e.value); b.err != nil {
			b.err = fmt.Errorf("write key %x: %w", e.key, b.err)
			return
		}
	}
	b.count += n
	b.size += size
}

func (b *batch) next() {
	if b.err != nil {
		return
	}
	// Named before anything in it: bodies and chunks must be durable first.
	for _, s := range []chunkstore.Stream{chunkstore.Resident, chunkstore.Pooled} {
		if b.err = b.osd.chunks.Sync(s); b.err != nil {
			return
		}
	}
	if b.err = errors.Join(b.writeTotals(), b.writeZones(), b.volumes.write(b.txn, b.osd.generation)); b.err != nil {
		return
	}
	b.ts++
	if b.err = b.txn.Commit(); b.err != nil {
		return
	}
	b.txn = b.osd.db.Begin(b.ts)
	b.count, b.size = 0, 0
}

// commit ends the batch and moves the OSD's base to it.
func (b *batch) commit() error {
	b.next()
	if b.err != nil {
		return b.err
	}
	b.osd.ts = b.ts - 1
	b.osd.advance()
	b.adoptTotals()
	b.osd.zones.update(b.changedZones)
	return nil
}

// table writes down pooled chunks stored and removed, and ends the notes of
// space given back by the flush before.
func (b *batch) table(pooled [2]map[objstore.ChunkID]chunkstore.Loc, garbage []chunkstore.Loc) {
	for id, loc := range pooled[0] {
		b.add([]kv{{chunkKey(id), encodeLoc(nil, loc)}})
	}
	for id, loc := range pooled[1] {
		b.forget(id, loc, b.add)
	}
	for _, loc := range garbage {
		b.add([]kv{{garbageKey(loc), nil}})
	}
}

func (b *batch) forget(id objstore.ChunkID, loc chunkstore.Loc, add func([]kv)) {
	add(append(b.free(loc), kv{chunkKey(id), nil}))
}

// free returns the writes that return a record's space once the batch has committed.
// A record in a zone needs none: compaction returns its space.
func (b *batch) free(loc chunkstore.Loc) []kv {
	if loc.Form&chunkstore.InZone != 0 {
		return nil
	}
	b.freed = append(b.freed, loc)
	return []kv{{garbageKey(loc), []byte{}}}
}

// forgetCopies gives back the space of chunks that were stored again elsewhere.
func (b *batch) forgetCopies(replaced []chunkstore.Loc) {
	for _, loc := range replaced {
		b.add(b.free(loc))
	}
}

// group writes down a group's frozen layer: bodies into a segment, the rest
// to collect, for the database. Deleting what the database never had is left out.
func (b *batch) group(f frozenGroup, collect func([]kv)) error {
	g, l := f.g, f.l
	g.mu.RLock()
	rec := groupRecord{
		applied: l.last, appliedTerm: l.term, term: g.hard.term, vote: g.hard.vote,
		members: g.hard.members, membersIndex: g.hard.membersIndex, since: g.hard.since, stride: l.strideAfter(g.hard.stride),
	}
	sp, err := g.st.span, checkFlushable(g, l)
	g.mu.RUnlock()
	if err != nil {
		return err
	}
	l.keys.Scan(func(key string, value []byte) bool {
		err = b.put(sp, volume.Write{Key: []byte(key), Value: value}, collect)
		return err == nil
	})
	if err != nil {
		return fmt.Errorf("group %d: %w", g.id, err)
	}
	// In several transactions if need be, the record in the last: what a crash
	// lets in of the others the log does again, to the same end.
	collect(append(stageChildren(g.id, l, collect), kv{groupKey(g.id), rec.encode()}))
	return nil
}

// looseMax is how many bytes a flush leaves to one sync: the log's syncs have to wait for the disk behind it.
const looseMax = 1 << 20

// put writes down one key of a group's state, or one body.
func (b *batch) put(sp span, w volume.Write, collect func([]kv)) error {
	o := b.osd
	id, body := volume.ParseBodyKey(w.Key)
	switch {
	case body && w.Value != nil:
		loc, err := o.chunks.Append(chunkstore.Resident, id, w.Value)
		if err != nil {
			return err
		}
		collect([]kv{{chunkKey(id), encodeLoc(nil, loc)}})
		if b.loose += len(w.Value); b.loose >= looseMax {
			b.loose = 0
			return o.chunks.Sync(chunkstore.Resident)
		}
	case body:
		loc, had, err := o.base.locate(id)
		if err != nil {
			return err
		}
		if had {
			b.forget(id, loc, collect)
		}
	case w.Value == nil:
		full := sp.key(w.Key)
		old, err := o.base.get(full)
		if old != nil {
			collect([]kv{{full, nil}})
		}
		return err
	default:
		collect([]kv{{sp.key(w.Key), w.Value}})
	}
	return nil
}

// loadGarbage reads the notes of space that a crash kept from being given back.
func (o *OSD) loadGarbage() error {
	err := o.base.db.Scan([]byte{keyGarbage}, nil, func(key, _ []byte) error {
		loc, err := decodeLoc(key[1:])
		o.garbage = append(o.garbage, loc)
		return err
	})
	if err != nil {
		return err
	}
	return o.chunks.Free(o.garbage)
}
