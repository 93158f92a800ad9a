package osd

import (
	"context"
	"errors"
	"time"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
)

// Compaction returns the space of deleted small bodies; see chunkstore.Zone.

const (
	// A zone is always compacted once half of it is garbage. Fuller zones are compacted,
	// the emptiest first, while the OSD has more garbage than it tolerates.
	alwaysFloor = 2
	excessFloor = 32

	// The OSD tolerates garbage up to these fractions of its live bodies and its free space.
	liveShare = 10
	freeShare = 8

	// restFactor is how much longer background work rests than it works.
	restFactor = 2

	compactEvery = time.Second
	compactRetry = time.Minute

	// compactForRoomTime limits how long a write waits for compaction on a full disk.
	compactForRoomTime = 2 * time.Second
)

func (o *OSD) compactLoop(ctx context.Context) {
	for wait := compactEvery; sleep(ctx, wait) == nil; {
		wait = compactEvery
		err := o.compact(ctx, func(worked time.Duration) bool { return sleep(ctx, restFactor*worked) == nil })
		if err != nil && ctx.Err() == nil && !errors.Is(err, objstore.NoSpace) {
			o.log.Warn("cannot compact the chunk segments; retrying", "in", compactRetry, "err", err)
			wait = compactRetry
		}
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
			if err := errors.Join(ctx.Err(), o.compactZone(z)); err != nil || !more(time.Since(began)) {
				return err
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

func (o *OSD) compactionFloor() int64 {
	all := o.zones.sum()
	if all.garbage() > min(all.live/liveShare, (o.full.free()-o.unflushed.Load())/freeShare) {
		return excessFloor
	}
	return alwaysFloor
}

// compactZone moves a zone's live records and frees it. A crash before the move commits
// leaves copies that the next start trims. After that, it leaves a zone without live records.
func (o *OSD) compactZone(z chunkstore.Zone) error {
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	u, err := o.base.zone(z)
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
			for _, c := range copies {
				b.add([]kv{{chunkKey(c.ID), encodeLoc(nil, c.To)}})
			}
			return nil
		})
	}
	if err == nil {
		u, err = o.base.zone(z)
	}
	if err != nil {
		return err
	}
	if u.live > 0 { // records are damaged, or staged by a snapshot transfer
		o.zones.pin(z)
		return nil
	}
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
