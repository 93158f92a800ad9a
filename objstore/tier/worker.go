// Package tier moves cold files to the pools that the cluster map's tier rules name, and spreads
// the small bodies of buckets and very large accounts (objstore/spread.go).
// Every mount and gateway runs one Worker. The metadata leaders select the files
// (osd/tier) and divide the volumes among the workers.
//
// A body is copied first, and then one change points its file at the copy, unless the file
// has changed. A worker that dies therefore leaves at most an orphaned chunk.
//
// An Encrypter replaces the unencrypted bodies of existing accounts in the same way.
package tier

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/mutable"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/seal"
)

// Worker moves cold files. The exported fields must be set, except for Changed and Uploads.
type Worker struct {
	Client  *client.Client
	Store   *seal.Store
	Reaches func(*objstore.Pool) bool // reports whether this host can use an external pool
	// Changed invalidates the caches of a single-node store. In a cluster, the leaders do that.
	Changed func(objstore.Push)
	Log     *slog.Logger
	Uploads Uploads

	packs, chunks, bytes, failures atomic.Uint64

	// Of Run only.
	busySince time.Time
	backoff   time.Duration // after consecutive failures
}

// Stats counts a Worker's results since its start.
type Stats struct {
	Packs    uint64 // written
	Chunks   uint64 // moved on their own
	Bytes    uint64 // in both, before compression
	Failures uint64
}

// Stats may be called while the Worker runs.
func (w *Worker) Stats() Stats {
	return Stats{Packs: w.packs.Load(), Chunks: w.chunks.Load(), Bytes: w.bytes.Load(), Failures: w.failures.Load()}
}

// firstSpreadSweep spares a mount's start the requests to all groups.
const firstSpreadSweep = time.Minute

// poll returns the time between two sweeps, or 0 if nothing can be due.
func poll(m *objstore.Map) time.Duration {
	if every := m.Tier.Poll(); every != 0 || !m.Spreads() {
		return every
	}
	return objstore.MaxTierPoll
}

// Run works until ctx ends. It sends no request while all rules are off and the cluster does not spread.
func (w *Worker) Run(ctx context.Context) {
	var rules objstore.TierRules
	var delay time.Duration
	next, nextUploads := time.Now().Add(firstSpreadSweep), time.Now()
	for wait.Sleep(ctx, time.Second) == nil {
		cm := w.Client.Map()
		if !slices.Equal(cm.Tier, rules) {
			rules, delay, next = cm.Tier, 0, time.Time{}
		}
		if !time.Now().Before(nextUploads) {
			w.spreadUploads(ctx)
			nextUploads = time.Now().Add(uploadPoll)
		}
		if poll(cm) == 0 || time.Now().Before(next) {
			continue
		}
		w.sweep(ctx)
		// The first polls come quickly, because a leader may receive a new rule later than this host.
		delay = min(max(2*delay, time.Second), poll(cm))
		if rules.Poll() == 0 {
			delay = poll(cm)
		}
		next = time.Now().Add(delay - time.Second)
	}
}

// maySpread is false unless it knows that log shipping is off, or also covers the bodies in the data pool.
func (w *Worker) maySpread(ctx context.Context) bool {
	if !w.Client.Map().Spreads() {
		return false
	}
	_, err := w.Client.GetXattr(ctx, objstore.VolumeRoot(objstore.RootVolume), mutable.UnshippedAttr)
	return errors.Is(err, objstore.NoAttr)
}

// spreadUploads asks about the volumes with recent uploads.
func (w *Worker) spreadUploads(ctx context.Context) {
	volumes, cm := w.Uploads.recent(), w.Client.Map()
	if len(volumes) == 0 || !w.maySpread(ctx) {
		return
	}
	w.busySince = time.Now()
	for _, vol := range volumes {
		w.work(ctx, cm.Group(vol), objstore.ColdQuery{From: vol, Only: true, Spread: true, HasKeys: w.Store.HasKeys()})
	}
}

// sweep asks every group for work once.
func (w *Worker) sweep(ctx context.Context) {
	q := objstore.ColdQuery{Spread: w.maySpread(ctx), HasKeys: w.Store.HasKeys()}
	cm := w.Client.Map()
	for i := range cm.Pools {
		if p := &cm.Pools[i]; p.Outside != nil && w.Reaches(p) {
			q.External = append(q.External, p.ID)
		}
	}
	groups := slices.Clone(w.Client.Groups())
	rand.Shuffle(len(groups), func(i, j int) { groups[i], groups[j] = groups[j], groups[i] })
	w.busySince = time.Now()
	for _, pg := range groups {
		w.work(ctx, pg, q)
	}
}

func (w *Worker) work(ctx context.Context, pg uint32, q objstore.ColdQuery) {
	if err := w.group(ctx, pg, q); err != nil && ctx.Err() == nil {
		w.failures.Add(1)
		w.Log.Warn("cannot list the files that are due for tiering; retrying later", "pg", pg, "err", err)
	}
}

// group moves the cold files of one group. The failure of one volume does not stop it.
func (w *Worker) group(ctx context.Context, pg uint32, q objstore.ColdQuery) error {
	var current *job
	first := q.From
	for poll(w.Client.Map()) != 0 {
		if err := w.rest(ctx); err != nil {
			return err
		}
		page, fence, err := w.Client.ColdFiles(ctx, pg, q)
		if err != nil {
			return err
		}
		if current != nil && len(page.Files) > 0 && (page.Volume != current.Volume || page.Pool != current.pool) {
			w.finish(ctx, current, nil)
			current = nil
		}
		if len(page.Files) > 0 {
			if current == nil {
				current = w.newJob(page, fence)
			}
			err = current.move(ctx, page)
		}
		if q.From = page.Next; err != nil && q.From == page.Volume {
			q.From = (page.Volume + 1) & objstore.MaxVolume
		}
		if current != nil && q.From != current.Volume {
			w.finish(ctx, current, err)
			current = nil
		}
		if q.From == 0 || q.Only && q.From != first {
			break
		}
	}
	return nil
}

// finish stores a volume's last pack, unless the job has failed, and reports any failure.
func (w *Worker) finish(ctx context.Context, j *job, failure error) {
	if failure == nil {
		failure = j.Flush(ctx)
	}
	if ctx.Err() != nil {
		return
	}
	if err := errors.Join(failure, j.unreadable); err != nil && !objstore.Gone(err) {
		w.failures.Add(1)
		w.Log.Warn("cannot move an account's cold files; retrying later", "volume", j.Volume, "pool", j.pool, "err", err)
	}
	// Other volumes would probably fail in the same way, and each attempt may leave an orphaned chunk.
	if !errors.Is(failure, objstore.Unavailable) && !errors.Is(failure, objstore.NoSpace) {
		w.backoff = 0
		return
	}
	w.backoff = min(max(2*w.backoff, time.Second), poll(w.Client.Map()))
	_ = wait.Sleep(ctx, w.backoff) // the caller checks ctx
	w.busySince = time.Now()
}

// rest pauses for as long as the worker has been busy, so that it works half of the time at most.
func (w *Worker) rest(ctx context.Context) error {
	const slice = 20 * time.Millisecond
	if busy := time.Since(w.busySince); busy >= slice {
		_ = wait.Sleep(ctx, busy) // the caller checks ctx
		w.busySince = time.Now()
	}
	return context.Cause(ctx)
}
