package ship

import (
	"context"
	"slices"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore/pool"
)

const (
	firstAudit = time.Hour // after the start
	auditEvery = 7 * 24 * time.Hour
	auditRetry = 24 * time.Hour
)

// audit compares the checkpoint and the log of the newest state with the provider's listing.
type audit struct {
	checkpoint Checkpoint

	done chan struct{}
	lost string // a missing or truncated object
	err  error
}

// maintainAudit starts an audit that is due, and ships the whole store again if an audit or a reader has found a loss.
func (s *Shipper) maintainAudit(ctx context.Context) {
	if s.picture != nil || !s.leads(s.man) {
		return
	}
	if s.repairRequested(ctx) {
		s.log.Error("a restore cannot read the shipped data; uploading the whole store again")
		s.lose()
		return
	}
	a, current := s.audit, s.man.Checkpoint
	if a == nil && !time.Now().Before(s.nextAudit) {
		s.startAudit(ctx)
	}
	if a == nil || !wait.Closed(a.done) {
		return
	}
	pause := auditEvery
	switch {
	case a.checkpoint.Epoch != current.Epoch || a.checkpoint.Number != current.Number: // its objects are obsolete
	case a.err != nil:
		s.log.Warn("cannot compare the shipped data with the provider's listing", "err", a.err)
		pause = auditRetry
	case a.lost != "":
		s.log.Error("the external pool has lost shipped data; uploading the whole store again; check the bodies with 'pillarbox verify'", "object", a.lost)
		s.lose()
	default:
		s.log.Info("the provider has the shipped checkpoint and log; their contents and the large bodies were not checked")
	}
	s.audit, s.nextAudit = nil, time.Now().Add(pause)
}

func (s *Shipper) repairRequested(ctx context.Context) bool {
	if s.opt.Damaged == nil {
		return false
	}
	damaged, err := s.opt.Damaged(ctx, s.replaced)
	if err != nil {
		s.log.Debug("cannot report the new upload; retrying", "err", err)
		return false
	}
	s.replaced = false
	return damaged
}

func (s *Shipper) startAudit(ctx context.Context) {
	a, open := &audit{checkpoint: s.man.Checkpoint, done: make(chan struct{})}, s.man.Open
	s.audit, open.Last = a, s.seq-1
	runs := append(slices.Clone(s.man.Closed), open)
	s.wg.Go(func() {
		defer close(a.done)
		needed := inventory{}
		for i, part := range a.checkpoint.Parts {
			needed[a.checkpoint.partName(i)] = int64(part.Size)
		}
		for _, r := range runs {
			for seq := r.First; seq <= r.Last; seq++ {
				needed[runName(r.Epoch, r.Number, seq)] = int64(headSize + tagSize)
			}
		}
		a.lost, a.err = findLost(ctx, s.opt.Store, needed)
	})
}

// findLost returns an object that is missing or shorter than needed, or "". It consumes needed.
func findLost(ctx context.Context, store pool.Store, needed inventory) (string, error) {
	err := pool.Each(ctx, store, func(o pool.Object) error {
		if o.Size >= needed[o.Name] {
			delete(needed, o.Name)
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	for name, size := range needed { // the listing may be stale
		if err := store.Get(ctx, name, size-1, make([]byte, 1)); unreadable(err) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
	return "", nil
}
