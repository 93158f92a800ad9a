package osd

import (
	"context"
	"errors"
	"time"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
)

// Compaction returns the space of deleted small bodies; see chunkstore.Zone.

const (
	// A zone is always compacted once half of it is garbage. Fuller zones are compacted,
	// the emptiest first, while the OSD has more garbage than it tolerates.
	alwaysFloor = 2
	excessFloor = 32
	fullFloor   = 128 // where trash would be evicted otherwise; a compacted zone has less padding

	// The OSD tolerates garbage up to these fractions of its live bodies and its free space.
	liveShare = 10
	freeShare = 8

	// restFactor is how much longer background work rests than it works.
	restFactor = 2

	compactEvery = time.Second

	// compactForRoomTime limits how long a write waits for compaction on a full disk.
	compactForRoomTime = 2 * time.Second
)

func (o *OSD) compactLoop(ctx context.Context) {
	for sleep(ctx, compactEvery) == nil {
		// It fails only if the disk is full or the OSD has failed, which the flush reports.
		_ = o.compact(ctx, func(worked time.Duration) bool { return sleep(ctx, restFactor*worked) == nil })
	}
}

// compactForRoom compacts without rest until the disk has room to grow.
func (o *OSD) compactForRoom() error {
	deadline := time.Now().Add(compactForRoomTime)
	more := func(time.Duration) bool {
		o.full.update()
		return errors.Is(o.diskRoom(), objstore.NoSpace) && time.Now().Before(deadline)
	}
	if !more(0) {
		return nil
	}
	if err := o.compact(o.life, more); !errors.Is(err, objstore.NoSpace) {
		return err
	}
	return nil
}

// compact compacts zones until none is due, or more returns false. More receives the
// time that the last zone took.
func (o *OSD) compact(ctx context.Context, more func(worked time.Duration) bool) error {
	for {
		floor := o.compactionFloor()
		zones := o.zones.worst(floor)
		for _, z := range zones {
			began := time.Now()
			err := o.compactZone(z)
			if errors.Is(err, objstore.NoSpace) || o.flushFailure.Load() != nil {
				return err
			}
			if err != nil {
				o.log.Warn("cannot compact a zone; its space stays in use", "zone", z.String(), "err", err)
				o.zones.pin(z)
			}
			if ctx.Err() != nil || !more(time.Since(began)) {
				return ctx.Err()
			}
			if o.compactionFloor() != floor {
				break
			}
		}
		if len(zones) == 0 {
			return nil
		}
	}
}

// compactionFloor returns the floor for zoneTable.worst.
func (o *OSD) compactionFloor() int64 {
	all, free := o.zones.sum(), o.full.free()-o.unflushed.Load()
	me := o.Map().OSD(o.opt.ID)
	switch {
	case free <= 0 || me != nil && (me.Full == objstore.BackfillFull || me.Full == objstore.Full):
		return fullFloor
	case all.garbage() > min(all.live/liveShare, free/freeShare):
		return excessFloor
	}
	return alwaysFloor
}

// compactionDue reports whether compaction can return more space.
func (o *OSD) compactionDue() bool { return len(o.zones.worst(o.compactionFloor())) > 0 }

// compactZone moves a zone's live records and frees it. A crash before the move commits
// leaves copies that the next start trims. After that, it leaves a zone without live records.
func (o *OSD) compactZone(z chunkstore.Zone) error {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	u, err := readZone(o.base.get, z)
	if err != nil || u.used == 0 { // another caller was faster
		return err
	}
	if err := o.canWriteMore(u.live); err != nil {
		return err
	}
	start := o.chunks.Position(chunkstore.Resident)
	copies, damaged, err := o.chunks.CopyZone(z, func(id objstore.ChunkID, loc chunkstore.Loc) (bool, error) {
		known, _, err := o.base.locate(id)
		return known == loc, err
	})
	if err != nil {
		return errors.Join(err, o.chunks.Discard(chunkstore.Resident, start))
	}
	for _, id := range damaged {
		o.scrubber.Report(id)
	}
	if len(copies) > 0 {
		err = o.writeBatch(func(b *batch) error {
			b.relocates = true
			for _, c := range copies {
				b.add([]kv{{chunkKey(c.ID), encodeLoc(nil, c.To)}})
			}
			return nil
		})
	}
	if err == nil {
		u, err = readZone(o.base.get, z)
	}
	if err != nil {
		return err
	}
	if u.live > 0 { // records are damaged, or staged by a snapshot transfer
		o.zones.pin(z)
		return nil
	}
	rare.Hit(rare.ZoneCompacted)
	if err := o.chunks.FreeZone(z); err != nil {
		return err
	}
	return o.writeBatch(func(b *batch) error { b.setZone(z, zoneUse{}); return nil })
}

// canWriteMore is canWrite for a batch that also appends n bytes to segments.
func (o *OSD) canWriteMore(n int64) error {
	if o.flushErr != nil {
		return o.flushErr
	}
	return o.full.roomFor(o.unflushed.Load() + dbRoom + n)
}
