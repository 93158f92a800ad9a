package restore

import (
	"context"
	"errors"
	"sync"
	"time"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// sink receives a store. The first three methods are those of site.Restore.
type sink interface {
	Loaded() (steps int, all bool, asOf int64)
	Load(ctx context.Context, steps int, d volume.Delta) error
	EndLoad(ctx context.Context, asOf int64) error
	// survey returns an inventory that views the root volume, and for each volume whether it needs a name.
	survey(ctx context.Context) (*inventory, map[objstore.VolumeID]bool, error)
	// visit divides the unfinished volumes into batches. It may call fn concurrently.
	visit(ctx context.Context, progress progressFunc, fn visitor) error
	PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error
	// held returns a chunk that an interrupted restore has stored, or nil.
	held(ctx context.Context, id objstore.ChunkID) []byte
}

type progressFunc = func(done, total int64)

// visitor restores the bodies of some volumes. Clean means that it has nothing to report.
type visitor func(context.Context, shipping.Viewer, []objstore.VolumeID, progressFunc) (clean bool, _ error)

// driver is one run of a command.
type driver struct {
	opt      Options
	keys     *seal.MasterKeys
	survey   *ship.Survey  // of shipped data
	fallback *ship.Backups // may be nil
	staged   bool          // the new store holds bodies of external pools that await upload
	erasures ship.Erasures // that the sources obey
	listings listings

	mu         sync.Mutex // guards the following during a visit
	result     Result
	poolDamage []seal.FailedRead
}

func (r *driver) step(activity string) {
	if r.opt.Step != nil {
		r.opt.Step(activity)
	}
}

// load passes on the metadata and small bodies that the sink lacks.
func (r *driver) load(ctx context.Context, s *source, dst sink) error {
	r.step("reading metadata and small messages")
	steps, all, asOf := dst.Loaded()
	if r.result.Resumed = r.result.Resumed || steps > 0 || all; !all {
		at, err := s.read(ctx, steps, func(steps int, d volume.Delta) error { return dst.Load(ctx, steps, d) })
		if err != nil {
			return err
		} else if !at.IsZero() {
			asOf = at.UnixNano()
		}
		if err := dst.EndLoad(ctx, asOf); err != nil {
			return err
		}
	}
	if r.result.Bytes = s.bytes; asOf != 0 {
		r.result.AsOf = time.Unix(0, asOf).UTC()
	}
	return nil
}

// copy fills a sink, checks it, and notes in the result what it lacks. Fetch selects the large bodies.
func (r *driver) copy(ctx context.Context, s *source, dst sink, fetch func(context.Context, *batch) error) error {
	if err := r.load(ctx, s, dst); err != nil {
		return err
	}
	r.step("reading large bodies")
	root, needsName, err := dst.survey(ctx)
	if err != nil {
		return err
	}
	accounts, err := root.nameAccounts(ctx, needsName)
	if err != nil {
		return err
	}
	r.result.Findings = Findings{MetadataErrors: root.metadataErrors}
	defer r.result.sort()
	defer r.step("finishing")
	return dst.visit(ctx, r.opt.Progress, func(ctx context.Context, view shipping.Viewer, vols []objstore.VolumeID, progress progressFunc) (bool, error) {
		b := &batch{inventory: newInventory(view), r: r, from: s, to: dst, progress: progress}
		if err := b.restore(ctx, vols, fetch); err != nil {
			return false, err
		}
		if r.opt.Cluster == nil { // a cluster has many batches, and counts those
			r.step("checking the accounts")
		}
		f, err := b.checkVolumes(ctx, accounts)
		if err == nil {
			r.note(b, f)
		}
		return !f.Incomplete() && f.UncheckedFiles == 0, err
	})
}

func (r *driver) note(b *batch, f Findings) {
	for _, cause := range b.lost {
		if !errors.Is(cause, errNotShipped) { // there can be millions, and Findings names their files
			r.opt.Log.Warn("cannot restore a body", "err", cause)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notePoolDamage(b)
	all := &r.result
	if b.from.found != nil && r.opt.Copy { // the size of a backup includes its bodies
		all.Bytes += b.fetched.Load()
	}
	all.Lost, all.FromBackup = all.Lost+len(b.lost), all.FromBackup+b.fromBackup
	all.add(f)
}
