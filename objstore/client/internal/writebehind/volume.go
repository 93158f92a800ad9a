package writebehind

import (
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// maxVolumes is the number beyond which idle volumes are forgotten.
const maxVolumes = 1 << 14

// volumeState is the write-behind state of one volume.
type volumeState struct {
	delegation delegation
	schedule   acquireSchedule

	soleClient bool          // the leader says that no other client uses the volume
	committing int           // requests in flight that wait for their commit
	exclusive  chan struct{} // closed when the Ordered request in flight ends; nil without one
	acquiring  chan struct{} // likewise for the request for a delegation

	unsent int // changes in that state
	bodies int // uncommitted local changes with small bodies
}

func (v *volumeState) idle() bool {
	return v.committing+v.delegation.inFlight+v.unsent+v.bodies == 0 && v.exclusive == nil && v.acquiring == nil
}

// volume returns the state of a volume, which it creates if necessary. It needs mu.
func (q *Queue) volume(id objstore.VolumeID) *volumeState {
	if v := q.volumes[id]; v != nil {
		return v
	}
	for other, v := range q.volumes {
		if len(q.volumes) < maxVolumes {
			break
		}
		if v.idle() && v.delegation.inDoubt == 0 {
			delete(q.volumes, other) // the next response restores it
		}
	}
	v := &volumeState{}
	q.volumes[id] = v
	return v
}

// Delegation returns the number of a volume's delegation, or 0 if it has none or a recall has
// begun. Numbers are never reused.
func (q *Queue) Delegation(id objstore.VolumeID) uint64 {
	stream := q.cfg.Session.Stream(q.cfg.Session.Group(id))
	q.mu.Lock()
	defer q.mu.Unlock()
	if v := q.volumes[id]; v != nil && v.delegation.heldOn(stream) && !v.delegation.recalling {
		return v.delegation.number
	}
	return 0
}

// A delegation has paid off after this many changes, or this time.
const (
	worthwhileChanges = 8
	worthwhileTime    = 500 * time.Millisecond
)

// Tenure describes a volume's delegation.
func (q *Queue) Tenure(id objstore.VolumeID) lease.Tenure {
	q.mu.Lock()
	defer q.mu.Unlock()
	v := q.volumes[id]
	if v == nil || v.delegation.state != delegated {
		return lease.Tenure{}
	}
	d := &v.delegation
	awaits := func(w *waiter) bool { return w.vol == id && w.urgent }
	waiting := d.inFlight > 0 || slices.ContainsFunc(q.group(q.cfg.Session.Group(id)).waiters, awaits)
	return lease.Tenure{Granted: d.granted, Changed: d.lastUse, Waiting: waiting}
}

// BeginRecall hides a volume's delegation from Delegation. Local execution continues until Revoke.
func (q *Queue) BeginRecall(id objstore.VolumeID) {
	q.recalls.Add(1)
	q.mu.Lock()
	defer q.mu.Unlock()
	if v := q.volumes[id]; v != nil {
		v.delegation.recalling = true
	}
}

// Revoke ends local execution in a volume. Call Flush before returning the delegation.
func (q *Queue) Revoke(id objstore.VolumeID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	v := q.volumes[id]
	if v == nil {
		return
	}
	d := &v.delegation
	if d.changes >= worthwhileChanges || time.Since(d.granted) >= worthwhileTime {
		v.schedule = acquireSchedule{}
	}
	d.fire(revoke)
}

// revokeGroup ends local execution in all volumes of a group. It needs mu.
func (q *Queue) revokeGroup(pg uint32) {
	for id, v := range q.volumes {
		if q.cfg.Session.Group(id) == pg {
			v.delegation.fire(revoke)
		}
	}
}
