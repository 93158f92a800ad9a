package writebehind

import (
	"context"

	"pillarbox/objstore"
)

// BeginAcquire starts a request for a delegation, which carries no change. Call Prepare before each
// attempt, and FinishAcquire once.
func (q *Queue) BeginAcquire(ctx context.Context, vol objstore.VolumeID) (*Request, error) {
	r := &Request{q: q, level: objstore.Committed}
	if err := r.admit(ctx, vol, objstore.Committed); err != nil {
		return nil, err
	}
	r.group = q.lockedGroup(q.cfg.Session.Group(vol))
	return r, nil
}

// FinishAcquire ends the request. NextID is 0 if the leader has not delegated changes.
func (r *Request) FinishAcquire(nextID uint64, err error) {
	r.ack = 1 // the leader has received no ack, so it could still apply any request that is in doubt
	r.updateVolume(objstore.Result{Own: nextID != 0, Next: nextID}, err)
}
