package objstore

import "cmp"

// The limit and the default of Map.BackgroundRatio.
const (
	MinBackgroundRatio     = 0.05
	DefaultBackgroundRatio = 0.25
)

// BackgroundShare returns the share of a disk's time that scrub, recovery and compaction get beside mail.
func (m *Map) BackgroundShare() float64 {
	return min(max(cmp.Or(m.BackgroundRatio, DefaultBackgroundRatio), MinBackgroundRatio), 1)
}
