package lockmgr

import (
	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/locks"
)

// delegation is the right to decide the lock requests of one volume.
type delegation struct {
	stream *lease.Stream
	number uint64 // assigned by the leader
}

// decision is the result of decide.
type decision struct {
	local        bool // otherwise the request must go to the leader
	answer       locks.Answer
	changed      <-chan struct{} // if not nil, the request waits and tries again when this is closed
	needsReclaim bool            // the leader must learn the locks of an unusable delegation first
}

// decide applies a request to the table if its volume is delegated on the given stream. A request
// that must wait at the leader counts in remoteWaits until endRemoteWait.
func (m *Manager) decide(r *locks.Request, stream *lease.Stream, waitedLong bool) (d decision, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := r.Ino.Volume()
	held, delegated := m.delegations[v]
	// An unlock always leaves the table at once, so that no reclaim reports the lock again.
	if d.local = delegated && held.stream == stream && !waitedLong; d.local || r.Op == locks.Unlock {
		d.answer, d.changed, err = m.table.Try(r)
	}
	if d.local {
		return d, err
	}
	m.table.Leave(r)
	if r.Op == locks.Wait {
		m.remoteWaits[v]++
	}
	return decision{needsReclaim: delegated}, nil
}

func (m *Manager) endLocalWait(r *locks.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.table.Leave(r)
}

func (m *Manager) endRemoteWait(v objstore.VolumeID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.remoteWaits[v]--; m.remoteWaits[v] == 0 {
		delete(m.remoteWaits, v)
	}
}

// Stamp records when a request was sent. A reclaim or a recall outdates it.
type Stamp struct{ turn, returns uint64 }

// Stamp returns the stamp for a request that is about to be sent in a turn.
func (m *Manager) Stamp(turn uint64) Stamp {
	m.mu.Lock()
	defer m.mu.Unlock()
	return Stamp{turn, m.returns}
}

// record stores the lock and the delegation in a leader's response. It returns false if a granted
// request must be repeated, because its stamp is outdated or the volume is delegated by now.
//
// It ignores a delegation while requests wait at the leader, which detects deadlocks among them.
func (m *Manager) record(pg uint32, sent Stamp, r locks.Request, a locks.Answer, stream *lease.Stream) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := r.Ino.Volume()
	_, delegated := m.delegations[v]
	valid := sent == Stamp{m.turns[pg], m.returns} && !delegated
	rare.HitIf(rare.RecallOvertakesGrant, a.Loan != 0 && sent.returns != m.returns)
	if valid && a.Loan != 0 && stream != nil && m.remoteWaits[v] == 0 {
		m.delegations[v] = delegation{stream, a.Loan}
	}
	if !a.Granted || r.Op == locks.Test || r.Op == locks.Unlock {
		return true
	}
	if valid {
		m.table.Set(r.Ino, r.Lock)
	}
	return valid
}

// RecordDelegation stores a delegation that the leader has granted without a lock. Number 0 means none.
func (m *Manager) RecordDelegation(pg uint32, sent Stamp, v objstore.VolumeID, number uint64) {
	m.record(pg, sent, locks.Request{Op: locks.Test, Ino: objstore.VolumeRoot(v)}, locks.Answer{Loan: number}, m.cfg.Session.Stream(pg))
}

// ReturnDelegation handles the recall of a delegation, and returns the locks in its volume. A later
// delegation stays valid. If the recalled one has not arrived yet, it will be ignored.
func (m *Manager) ReturnDelegation(v objstore.VolumeID, stream *lease.Stream, number uint64) []locks.Held {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.delegations[v] == (delegation{stream, number}) {
		delete(m.delegations, v)
		m.table.Wake()
	}
	m.returns++
	return m.heldIn(v)
}
