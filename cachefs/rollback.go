package cachefs

import (
	"time"

	"pillarbox/objstore"
)

// A rollback discards writes that programs have already seen. A program may remember their
// offsets and contents for as long as it has the file open, even without a lock. Dovecot would
// resume reading its index log inside another host's record, and mark the log as corrupted.

// Losses returns how often a volume has lost acknowledged changes, and when it last did.
func (fs *FS) Losses(v objstore.VolumeID) (times uint64, last time.Time) { return fs.lost(v) }

// guard is the state of a handle that must not outlive a rollback.
type guard struct {
	losses uint64 // of the volume, when the guard began
	fenced func()
}

// FenceOnRollback fences the file's handles if its volume loses acknowledged changes while h
// is open. Otherwise only the loss of the file's own locks or buffered writes does that. In both
// cases the FS calls fenced once. That function must neither wait nor call the FS.
func (h *Handle) FenceOnRollback(fenced func()) {
	f := h.f
	losses, _ := f.fs.lost(f.ino.Volume())
	f.mu.Lock()
	defer f.mu.Unlock()
	if h.fencedLocked() != nil {
		fenced()
		return
	}
	if f.guards == nil {
		f.guards = map[*Handle]guard{}
	}
	f.guards[h] = guard{losses, fenced}
}

func (h *Handle) endGuard() {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	delete(h.f.guards, h)
}

// rolledBack reports whether a guard is older than the last of the volume's losses. It needs mu.
func (f *file) rolledBack(losses uint64) bool {
	for _, g := range f.guards {
		if g.losses < losses {
			return true
		}
	}
	return false
}

// reportFence ends the guards of a file that has just been fenced. It needs mu.
func (f *file) reportFence() {
	for _, g := range f.guards {
		g.fenced()
	}
	f.guards = nil
}
