package ship

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// An idle store uploads nothing, so its pool looks like that of a lost store. Before a takeover,
// a restore therefore writes a probe object, which a running store overwrites.

const (
	probeName     = Prefix + "probe"
	probeAsked    = '?'
	probeAnswered = '!'

	probeEvery = 10 * time.Second           // between a shipper's reads
	probeWait  = probeEvery + 5*time.Second // for its response
)

// AnswerProbes calls AnswerProbe until ctx ends.
func AnswerProbes(ctx context.Context, store pool.Store, log *slog.Logger) {
	AnswerProbe(ctx, store, log)
	for range wait.Ticks(ctx, probeEvery) {
		AnswerProbe(ctx, store, log)
	}
}

// AnswerProbe tells a waiting restore that a store is running. A store must also respond while
// its shipping is stopped, because it still needs its bodies.
func AnswerProbe(ctx context.Context, store pool.Store, log *slog.Logger) {
	state := []byte{0}
	err := store.Get(ctx, probeName, 0, state)
	if err == nil && state[0] == probeAsked {
		log.Warn("a restore wants to take over this store's pool; responding that the store is running")
		err = store.Put(ctx, probeName, []byte{probeAnswered})
	}
	if err != nil && !errors.Is(err, objstore.NotFound) {
		log.Debug("cannot check for a restore's probe", "err", err)
	}
}

// OwnerRuns reports whether the store that ships to the pool shows a sign of life within 15 seconds.
// An older release shows one only by an upload, which counts after CheckCurrent.
func (f *Found) OwnerRuns(ctx context.Context) (runs bool, err error) {
	if f.newest > f.Mark.Epoch { // either a restore has fenced it, or its next shipper is starting
		next, err := f.readMark(ctx, f.newest)
		return err == nil && next.OfCluster() && next.FSID == f.Mark.FSID, err
	}
	if err := f.store.Put(ctx, probeName, []byte{probeAsked}); err != nil {
		return false, fmt.Errorf("write object %s: %w", probeName, err)
	}
	for end := time.Now().Add(probeWait); !runs && err == nil && time.Now().Before(end); {
		if err = wait.Sleep(ctx, time.Second); err == nil {
			runs, err = f.signOfLife(ctx)
		}
	}
	_ = discard.Markers.Remove(ctx, f.store, []string{probeName}) // otherwise the next probe replaces it
	return runs, err
}

func (f *Found) signOfLife(ctx context.Context) (bool, error) {
	state := []byte{0}
	if err := f.store.Get(ctx, probeName, 0, state); err != nil {
		return false, fmt.Errorf("read object %s: %w", probeName, err)
	}
	if answered := state[0] == probeAnswered; answered || f.survey == nil {
		return answered, nil
	}
	end := f.survey.last
	return f.exists(ctx, runName(end.epoch, end.run, end.seq+1))
}
