package reap

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pillarbox/objstore"
)

// A primary site keeps freed chunks for a short time, so that its standby can copy each state
// of a file that is rewritten all the time. It does so whether or not the standby runs.
const (
	lingerTime = 15 * time.Second
	maxLinger  = batchSize / 2 // chunks of one volume
)

// lingering is the freed chunks of a volume that are removed at a time.
type lingering struct {
	ids   []objstore.ChunkID
	until time.Time
}

// due returns those of a volume's freed chunks that may be removed now, and schedules the rest.
func (r *Reaper) due(vol objstore.VolumeID, freed []objstore.ChunkID) []objstore.ChunkID {
	l, waiting := r.lingering[vol]
	delete(r.lingering, vol)
	if r.store.Map().Site.Role != objstore.SitePrimary || r.draining || len(freed) == 0 || len(freed) > maxLinger {
		return freed
	}
	if waiting && r.opt.Clock.Now().Before(l.until) {
		r.lingering[vol] = l
		return nil
	}
	if old := slices.DeleteFunc(l.ids, func(id objstore.ChunkID) bool { return !slices.Contains(freed, id) }); len(old) > 0 {
		return old
	}
	delay := cmp.Or(r.opt.Linger, lingerTime)
	r.lingering[vol] = lingering{freed, r.opt.Clock.Now().Add(delay)}
	r.opt.Clock.AfterFunc(delay, func() { r.CheckVolume(vol) })
	return nil
}

// drainRound is a round for a full disk, in which no chunk lingers.
func (r *Reaper) drainRound(ctx context.Context) {
	for vol := range r.lingering {
		add(r, &r.volumes, vol)
	}
	clear(r.lingering)
	r.draining = true
	r.round(ctx)
	r.draining = false
}

// Drop removes chunks that a standby no longer references.
func (r *Reaper) Drop(ctx context.Context, ids []objstore.ChunkID) error {
	for batch := range slices.Chunk(ids, batchSize) {
		if err := r.dropEverywhere(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}
