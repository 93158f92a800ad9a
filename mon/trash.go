package mon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/moncmd"
	"pillarbox/internal/plural"
	"pillarbox/objstore"
)

// TrashReport describes the trash of the groups that an OSD leads.
type TrashReport struct {
	Counting bool   `json:"counting,omitempty"` // Bytes is incomplete
	Bytes    uint64 `json:"bytes,omitempty"`    // of one copy

	HeldBytes uint64 `json:"held_bytes,omitempty"` // the part of Bytes in held accounts

	// After a recent eviction: its time, and when the newest evicted file was deleted.
	Evicted        time.Time `json:"evicted,omitzero"`
	EvictedThrough time.Time `json:"evicted_through,omitzero"`

	// DelaySeconds is how much longer than its retention some trash is kept, if that is a day or more.
	DelaySeconds int64 `json:"delay_seconds,omitempty"`

	// ErasureFailure is why the remains of purged mail are still on the OSD's disk.
	ErasureFailure string `json:"erasure_failure,omitempty"`
}

// TrashBytes returns the size of one copy of all trash, or nil if it is unknown.
func (st *Status) TrashBytes() *uint64 {
	var sum uint64
	led := 0
	for _, o := range st.OSDs {
		if r := o.Report; r != nil && !r.Trash.Counting {
			sum, led = sum+r.Trash.Bytes, led+r.Leads
		}
	}
	if led != (&objstore.Map{Pools: st.Pools}).Meta().PGs {
		return nil
	}
	return &sum
}

func (st *Status) checkTrash() {
	st.checkEviction()
	st.checkExpiry()
	st.checkHolds()
	st.checkErasure()
}

func (st *Status) checkErasure() {
	var detail []string
	for _, o := range st.OSDs {
		if o.Report != nil && o.Report.Trash.ErasureFailure != "" {
			detail = append(detail, fmt.Sprintf("osd.%d: %s", o.ID, o.Report.Trash.ErasureFailure))
		}
	}
	st.note("TRASH_NOT_ERASED", HealthWarn, "the text of purged mail could not be erased (OSDs: %d)", detail)
}

func (st *Status) checkExpiry() {
	var detail []string
	for _, o := range st.OSDs {
		if o.Report != nil && o.Report.Trash.DelaySeconds > 0 {
			detail = append(detail, fmt.Sprintf("osd.%d keeps deleted mail at least %s longer than its retention, because a clock was wrong or the store was stopped",
				o.ID, plural.Count(o.Report.Trash.DelaySeconds/3600, "hour", "hours")))
		}
	}
	st.note("TRASH_EXPIRY_DELAYED", HealthWarn, "trash expires late, because the clock cannot confirm its age (OSDs: %d)", detail)
}

func (st *Status) checkEviction() {
	var detail []string
	for _, o := range st.OSDs {
		if o.Report == nil || o.Report.Trash.Evicted.IsZero() {
			continue
		}
		t := o.Report.Trash
		detail = append(detail, fmt.Sprintf("at %s, osd.%d removed mail that was deleted up to %s; add space or shorten the retention",
			t.Evicted.UTC().Format(time.RFC3339), o.ID, t.EvictedThrough.UTC().Format(time.RFC3339)))
	}
	st.note("TRASH_EVICTED", HealthWarn, "trash was removed before the end of its retention for lack of space (OSDs: %d)", detail)
}

// startTrash gives a new store's map its trash rule.
func startTrash(cm *objstore.Map, retention time.Duration) {
	if retention > 0 {
		cm.Trash.Set(objstore.TrashRule{Dir: objstore.VolumeRoot(objstore.RootVolume), Path: "/", Seconds: int64(retention / time.Second)})
		cm.Format = cm.NeededFormat()
	}
}

func (m *Monitor) cmdTrashSet(ctx context.Context, req moncmd.TrashRule) (Changed, error) {
	return m.change(ctx, req.Force, func(cm *objstore.Map) error {
		rule := objstore.TrashRule{Dir: req.Dir, Path: req.Path, Seconds: req.Seconds}
		// Turning off a trash that was never on must not raise the format.
		if req.Seconds > 0 || len(cm.Trash) > 0 || rule.Path != "/" {
			cm.Trash.Set(rule)
		}
		return nil
	})
}

func (m *Monitor) cmdTrashUnset(ctx context.Context, req moncmd.RuleDir) (Changed, error) {
	return m.change(ctx, req.Force, func(cm *objstore.Map) error {
		cm.Trash = slices.DeleteFunc(cm.Trash, func(r objstore.TrashRule) bool { return r.Dir == req.Dir })
		return nil
	})
}
