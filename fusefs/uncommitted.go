package fusefs

import (
	"sync/atomic"
	"time"

	"pillarbox/objstore"
)

// In a cluster a crash loses the acknowledged changes that are not committed. A program learns
// of that from fsync of the directory. It may open the directory only after its change, so the
// loss is also reported to handles opened shortly after the volume is usable again.

const (
	volumeSlots = 1 << 12 // volumes share slots; a collision causes a needless temporary error
	// lossReportTime bounds the report for a volume that nobody uses after the crash.
	lossReportTime = 2 * time.Minute
)

// volumeRecord is a part of the journal.
type volumeRecord struct {
	uncommitted atomic.Int32
	losses      uint32       // crashes with uncommitted changes
	reportUntil atomic.Int64 // Unix nanoseconds
}

func (j *journal) volume(v objstore.VolumeID) *volumeRecord { return &j.volumes[v.Hash()%volumeSlots] }

// CountUncommitted adds to the number of a volume's changes that are acknowledged and not
// committed. The store calls it before it acknowledges.
func (m *Mounted) CountUncommitted(v objstore.VolumeID, n int) {
	m.raw.handles.journal.volume(v).uncommitted.Add(int32(n))
}

func (v *volumeRecord) recordCrash(now time.Time) {
	if v.uncommitted.Load() != 0 {
		v.reportUntil.Store(now.Add(lossReportTime).UnixNano())
		v.losses++
		v.uncommitted.Store(0)
	}
}

// knownLosses returns the losses that a directory which is opened now need not report.
func (v *volumeRecord) knownLosses() uint32 {
	now, until := time.Now(), v.reportUntil.Load()
	if now.UnixNano() >= until {
		return v.losses
	}
	// The report must outlast the crashed session's grace period, during which programs wait for the volume.
	if time.Unix(0, until).Sub(now) < lossReportTime-objstore.GracePeriod/2 {
		v.reportUntil.CompareAndSwap(until, min(until, now.Add(objstore.LeaseTime).UnixNano()))
	}
	return v.losses - 1
}
