package session

import (
	"time"

	"pillarbox/internal/core/rare"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// A change of hands costs round trips on both hosts, and most of them if it interrupts a mail server's command.
// A holder that keeps changing a volume therefore delays its recall:
//
//  1. It goes on until its delegation is holdTime old.
//  2. It holds back the programs that begin to take locks, and gives the others pauseTime to finish.
//
// A pause of holdIdle ends either step.
const (
	holdTime  = 100 * time.Millisecond
	pauseTime = 50 * time.Millisecond
	holdIdle  = 5 * time.Millisecond
)

// awaitPause precedes a recall. Call resume after the recall.
func (m *Manager) awaitPause(v objstore.VolumeID) (resume func()) {
	m.whileBusy(v, m.cfg.Queue.Tenure(v).Granted.Add(holdTime))
	resume = m.activity.pause(v)
	m.whileBusy(v, time.Now().Add(pauseTime))
	return resume
}

func (m *Manager) whileBusy(v objstore.VolumeID, until time.Time) {
	for time.Now().Before(until) && m.isBusy(v) && wait.Sleep(m.life, pollTime) == nil {
		rare.Hit(rare.RecallDelayed)
	}
}

func (m *Manager) isBusy(v objstore.VolumeID) bool {
	t := m.cfg.Queue.Tenure(v)
	lastUse := min(time.Since(t.Changed), time.Since(m.cfg.Cache.LastUse(v)))
	return t.Waiting || lastUse < holdIdle && time.Since(t.Changed) < pauseTime
}

func (t *activityTable) pause(v objstore.VolumeID) (resume func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, paused := t.of(v), make(chan struct{})
	a.paused = paused
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if close(paused); a.paused == paused {
			a.paused = nil
		}
	}
}

// Paused returns a channel that is closed when a volume's recall has ended, or nil. Until then, a
// program should not take its first lock there.
func (m *Manager) Paused(v objstore.VolumeID) <-chan struct{} {
	t := &m.activity
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.volumes[v]; a != nil {
		return a.paused
	}
	return nil
}
