package fusefs

import (
	"fmt"
	"sync"
	"time"

	"pillarbox/cachefs"
	"pillarbox/fusefs/internal/kick"
	"pillarbox/objstore"
)

// maxLossReports limits lossReports. A forgotten entry only repeats a temporary error.
const maxLossReports = 4096

// lossReports remembers which threads have learned of a volume's lost changes. A program may open
// a directory only after its change, so fsync also reports a recent loss on new handles. Each
// thread needs that report once; otherwise all its deliveries would fail for a while.
type lossReports struct {
	mu   sync.Mutex
	told map[lossReport]uint64 // the number of losses that the thread knows of
}

type lossReport struct {
	thread uint32
	vol    objstore.VolumeID
}

// add ignores callers outside the mount's PID namespace, which all have thread 0.
func (l *lossReports) add(thread uint32, vol objstore.VolumeID, losses uint64) {
	if thread == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.told == nil || len(l.told) >= maxLossReports {
		l.told = map[lossReport]uint64{}
	}
	l.told[lossReport{thread, vol}] = losses
}

func (l *lossReports) known(thread uint32, vol objstore.VolumeID) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.told[lossReport{thread, vol}]
}

// knownLosses returns how many of a volume's losses a new directory handle need not report.
// A script may sync an earlier command's change. Dovecot syncs only its own, and 2.3 crashes on that error with mdbox.
func (r *raw) knownLosses(thread uint32, dir objstore.Ino) uint64 {
	known := max(r.fs.OpenDir(dir), r.lossReports.known(thread, dir.Volume()))
	if all, last := r.fs.Losses(dir.Volume()); known < all && kick.IsDovecotSince(thread, last) {
		return all
	}
	return known
}

// syncFile treats a read-only handle like that of a directory: 'sync FILE' follows another command's change.
//
// It also spares a long-running Dovecot process the report of earlier losses. Dovecot syncs a
// message before it names it, and the sync of a file that was open during a loss fails.
func (r *raw) syncFile(thread uint32, h *handle) error {
	v := h.Ino().Volume()
	losses, last := r.fs.Losses(v)
	err := h.sync(func() error { return h.Fsync(r.ctx) })
	switch recent := losses > 0 && time.Since(last) < objstore.LeaseTime; {
	case err != nil || !recent:
	case kick.IsDovecot(thread):
		r.lossReports.add(thread, v, losses)
	case !h.record.has(flagWritable) && r.lossReports.known(thread, v) < losses:
		r.lossReports.add(thread, v, losses)
		return fmt.Errorf("volume %d: %w: %w", v, cachefs.ErrLost, objstore.Fenced)
	}
	return err
}
