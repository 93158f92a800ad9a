package status

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"pillarbox/internal/core/healthcode"
	"pillarbox/internal/core/plural"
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
	// The top directory of the account with the largest excess, and the size that its trash had.
	EvictedAccount      objstore.Ino `json:"evicted_account,omitempty"`
	EvictedAccountBytes uint64       `json:"evicted_account_bytes,omitempty"`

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
	Note(st, healthcode.TrashNotErased, "the text of purged mail could not be erased (OSDs: %d)", detail)
}

func (st *Status) checkExpiry() {
	var detail []string
	for _, o := range st.OSDs {
		if o.Report != nil && o.Report.Trash.DelaySeconds > 0 {
			detail = append(detail, fmt.Sprintf("osd.%d keeps deleted mail at least %s longer than its retention, because a clock was wrong or the store was stopped",
				o.ID, plural.Count(o.Report.Trash.DelaySeconds/3600, "hour", "hours")))
		}
	}
	Note(st, healthcode.TrashExpiryDelayed, "trash expires late, because the clock cannot confirm its age (OSDs: %d)", detail)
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
	Note(st, healthcode.TrashEvicted, "trash was removed before the end of its retention for lack of space (OSDs: %d)", detail)
}

// checkHolds also names OSDs that are filling up, because any of them may store held mail.
func (st *Status) checkHolds() {
	var held uint64
	for _, o := range st.OSDs {
		if o.Report != nil {
			held += o.Report.Trash.HeldBytes
		}
	}
	var detail []string
	for _, o := range st.OSDs {
		if r := o.Report; r != nil && held > 0 && !o.Witness && (r.Trash.HeldBytes > r.Free || o.Full != "") {
			detail = append(detail, fmt.Sprintf("osd.%d has %s free, and holds keep %s of deleted mail in the store",
				o.ID, humanize.IBytes(r.Free), humanize.IBytes(held)))
		}
	}
	Note(st, healthcode.HoldSpaceLow, "space is low, and deleted mail under a hold cannot be evicted (OSDs: %d)", detail)
}
