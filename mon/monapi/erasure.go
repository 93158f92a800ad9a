package monapi

import "time"

// ErasureAnnounce precedes an erasure. Status then lists it for some weeks, whatever becomes of it, so that an alert reports it.
var ErasureAnnounce = declare[ErasureID, None](Spec{Name: "erasure announce", Access: AnyClient})

// ErasureID names the record of an erasure.
type ErasureID struct{ ID string }

func (r *ErasureID) params() []param { return []param{arg(&r.ID, textOf[string]())} }

// AnnouncedErasure is an entry of Status.Erasures.
type AnnouncedErasure struct {
	ID   string    `json:"id"`
	Time time.Time `json:"time"` // later than that of each earlier entry, whatever the clocks do
}
