package osdrpc

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/osd/osdrpc/osdv1"
)

// A lease ends for the client no later than for the OSD. The client counts from the time at
// which it sent a heartbeat, and the OSD from its arrival.
const (
	shortLeaseBeat = 700 * time.Millisecond
	longLeaseBeat  = 2 * time.Second
	longLeaseTrust = objstore.LeaseTime - longLeaseBeat
)

var errNotRenewed = errors.New("the lease was not renewed in time")

// renewals sends the heartbeats of a client's stream, and tracks its lease. A heartbeat's number
// is the time at which it was sent. All times count from origin.
type renewals struct {
	origin time.Time
	short  bool
	to     client.Watching
	expiry atomic.Int64
}

// newRenewals begins the lease of a stream that was opened at some time, from the OSD's first message.
func newRenewals(opened time.Time, first *osdv1.ToWatcher, to client.Watching) *renewals {
	r := &renewals{origin: opened, short: first.GetValidNs() > 0 && to.Renew != nil, to: to}
	if r.short {
		r.renew(first)
	} else {
		r.expiry.Store(int64(time.Since(opened) + longLeaseTrust))
	}
	return r
}

// renew handles the response to a heartbeat.
func (r *renewals) renew(m *osdv1.ToWatcher) {
	sent := time.Duration(m.GetBeat())
	if !r.short {
		r.expiry.Store(int64(sent + longLeaseTrust))
		r.to.Beat(r.origin.Add(sent))
		return
	}
	expiry := max(r.expiry.Load(), int64(sent)+m.GetValidNs())
	r.expiry.Store(expiry)
	r.to.Renew(r.origin.Add(time.Duration(expiry)))
}

// run sends heartbeats until ctx or the lease ends.
func (r *renewals) run(ctx context.Context, send func(*osdv1.FromWatcher)) {
	interval := longLeaseBeat
	if r.short {
		interval = shortLeaseBeat
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		if r.left() <= 0 {
			return
		}
		send(&osdv1.FromWatcher{Beat: uint64(max(time.Since(r.origin), 1))})
		// All streams of the process send at the same time, so it wakes once.
		timer.Reset(min(interval-time.Duration(time.Now().UnixNano())%interval, r.left()))
	}
}

func (r *renewals) left() time.Duration {
	return time.Duration(r.expiry.Load()) - time.Since(r.origin)
}
