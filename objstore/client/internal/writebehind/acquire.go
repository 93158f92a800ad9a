package writebehind

import (
	"context"
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// A delegation begins only while no request of its volume is in flight, and programs that work in
// parallel always have one. A request for a delegation therefore holds new changes back, and waits for the earlier ones.

// drainTime limits that wait.
const drainTime = time.Second

// acquireSchedule spaces the requests for a delegation, so that hosts with small jobs share a volume
// instead of passing it back and forth. It outlasts a release. The zero value allows a request at once.
type acquireSchedule struct {
	last     time.Time
	skip     int // calls of AcquireDue before the next request
	interval int // the last value of skip
}

const (
	firstAcquireInterval = 48
	scheduleTime         = 5 * time.Second // after which a request no longer delays the next one
)

// AcquireDue precedes a change or a lock without a delegation, and reports whether the client should request
// one. It does so at once after a delegation that has paid off, and otherwise ever more rarely.
func (q *Queue) AcquireDue(vol objstore.VolumeID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := &q.volume(vol).schedule
	if time.Since(s.last) >= scheduleTime {
		*s = acquireSchedule{}
	}
	if s.skip > 0 {
		s.skip--
		return false
	}
	s.interval = max(2*s.interval, firstAcquireInterval)
	s.last, s.skip = time.Now(), s.interval
	return true
}

// BeginAcquire starts a request for a delegation, which carries no change. Call Prepare before each
// attempt, and FinishAcquire once. It returns nil if another such request has begun.
func (q *Queue) BeginAcquire(ctx context.Context, vol objstore.VolumeID) (*Request, error) {
	q.mu.Lock()
	v := q.volume(vol)
	if v.acquiring != nil {
		q.mu.Unlock()
		return nil, nil
	}
	v.acquiring = make(chan struct{})
	q.mu.Unlock()
	q.drain(ctx, v)
	r := &Request{q: q, level: objstore.Committed}
	if err := r.admit(ctx, vol, objstore.Committed); err != nil {
		q.endAcquire(v)
		return nil, err
	}
	r.group = q.lockedGroup(q.cfg.Session.Group(vol))
	return r, nil
}

func (q *Queue) drain(ctx context.Context, v *volumeState) {
	busy := func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return v.delegation.inFlight > 0
	}
	for began := time.Now(); busy() && time.Since(began) < drainTime; {
		rare.Hit(rare.AcquireDrains)
		if wait.Sleep(ctx, time.Millisecond) != nil {
			return
		}
	}
}

// FinishAcquire ends the request. NextID is 0 if the leader has not delegated changes.
func (r *Request) FinishAcquire(nextID uint64, err error) {
	r.ack = 1 // the leader has received no ack, so it could still apply any request that is in doubt
	r.updateVolume(objstore.Result{Own: nextID != 0, Next: nextID}, err)
	r.q.endAcquire(r.vol)
}

func (q *Queue) endAcquire(v *volumeState) {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(v.acquiring)
	v.acquiring = nil
}

// AwaitAcquire returns when a volume's request for a delegation has ended, if there is one.
func (q *Queue) AwaitAcquire(ctx context.Context, vol objstore.VolumeID) error {
	q.mu.Lock()
	v := q.volumes[vol]
	if v == nil || v.acquiring == nil {
		q.mu.Unlock()
		return nil
	}
	ended := v.acquiring
	q.mu.Unlock()
	return awaitRequest(ctx, ended)
}
