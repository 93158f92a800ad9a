package mon

import "time"

// ScrubReport describes an OSD's last finished scrub and its unfinished one, and the
// state of its repairs.
type ScrubReport struct {
	Ended   time.Time `json:"ended,omitzero"`           // of the last finished scrub
	Skipped int       `json:"skipped_groups,omitempty"` // placement groups that it could not compare

	Started     time.Time `json:"started,omitzero"` // zero if no scrub is unfinished
	Running     bool      `json:"running,omitempty"`
	Groups      int       `json:"groups,omitempty"`
	TotalGroups int       `json:"total_groups,omitempty"`
	Chunks      int       `json:"chunks,omitempty"`
	TotalChunks int       `json:"total_chunks,omitempty"` // 0 until the chunks are counted

	Lost       int    `json:"lost_chunks,omitempty"` // of Report.Bad, chunks that have no good copy; see Report.LostChunks
	Unrepaired string `json:"unrepaired,omitempty"`  // why one of the others is not repaired
}
