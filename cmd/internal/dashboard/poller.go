package dashboard

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"pillarbox/cmd/internal/summary"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/monitoring/top"
	"pillarbox/mon/monapi"
)

// activitySpan is the period that the charts of operations and latency cover.
const activitySpan = time.Hour

// snapshot is the latest reading with what the poller derived from earlier ones. It is immutable.
type snapshot struct {
	reading
	activity []activityPoint      // oldest first
	usage    []monapi.SpaceSample // oldest first
	recovery recoveryState

	backupProblems []problem // of the last reading that had the store's status
}

type activityPoint struct {
	time         time.Time
	store, mount *top.Load // nil if unknown
}

type recoveryState struct {
	summary.Recovery
	peak uint64  // the most chunks and replicas that have been waiting during this recovery
	rate float64 // bytes per second
}

func (r recoveryState) waiting() uint64 { return r.Chunks + uint64(r.Replicas) }

type poller struct {
	store    *store
	history  *history
	interval time.Duration
	log      *slog.Logger

	latest atomic.Pointer[snapshot]
}

func (p *poller) run(ctx context.Context) {
	tick := time.NewTicker(p.interval)
	defer tick.Stop()
	for last := new(snapshot); ; {
		next := last.advance(p.store.read(ctx))
		if ctx.Err() != nil {
			return
		}
		if next.status != nil {
			if err := p.history.refresh(ctx, p.store.admin.Command); err != nil {
				p.log.Debug("cannot read the history of used space", "err", err)
			}
		}
		next.usage, last = p.history.samples, next
		p.latest.Store(next)
		if wait.For(ctx, tick.C) != nil {
			return
		}
	}
}

// current returns the latest snapshot. If that is stale, it returns one that has only the charts' data.
func (p *poller) current(now time.Time) *snapshot {
	switch s := p.latest.Load(); {
	case s == nil:
		return &snapshot{}
	case now.Sub(s.time) > p.interval+readTimeout+3*time.Second:
		return &snapshot{activity: s.activity, usage: s.usage}
	default:
		return s
	}
}

// advance returns the snapshot that follows s.
func (s *snapshot) advance(r *reading) *snapshot {
	next := &snapshot{reading: *r, activity: s.activity, backupProblems: s.backupProblems}
	for len(next.activity) > 0 && r.time.Sub(next.activity[0].time) > activitySpan {
		next.activity = next.activity[1:]
	}
	point := activityPoint{time: r.time, store: r.load}
	if s.stats != nil && r.stats != nil {
		a := summary.Between(s.stats, r.stats)
		point.mount = &top.Load{Ops: a.OpsRate, Mean: a.Mean, P99: a.P99}
	}
	next.activity = append(next.activity, point) // writes only beyond the end of earlier snapshots
	if r.status != nil {
		now := recoveryState{Recovery: summary.RecoveryOf(r.status)}
		if now.Active() {
			now.peak = max(s.recovery.peak, now.waiting())
		}
		if s.status != nil && now.Moved > s.recovery.Moved {
			now.rate = float64(now.Moved-s.recovery.Moved) / r.time.Sub(s.time).Seconds()
		}
		next.recovery, next.backupProblems = now, backupProblems(r)
	}
	return next
}
