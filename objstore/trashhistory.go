package objstore

import (
	"slices"
	"time"
)

// TrashHistory tells a rollback for which period the trash is complete. Its times are in nanoseconds since 1970.
type TrashHistory struct {
	Gaps []TrashGap `json:"gaps,omitempty"`
	// PreservedSince is the time from which all mounts and OSDs have supported Preserve. It is 0 while one does not.
	PreservedSince int64 `json:"preserved_since,omitempty"`
}

// AlwaysPreserved is the PreservedSince of a new store.
const AlwaysPreserved = 1

// TrashGap means that an earlier rule has not kept the mail which was deleted at or below a directory before a time.
type TrashGap struct {
	Dir   Ino   `json:"dir"`
	Until int64 `json:"until"`
}

// EndRetention records that a retention stops applying to a directory. It leaves the copies of the history unchanged.
func (h *TrashHistory) EndRetention(dir Ino, retention time.Duration, now time.Time) {
	gap := TrashGap{Dir: dir, Until: now.Add(-retention).UnixNano()}
	var others []TrashGap
	for _, g := range h.Gaps {
		if g.Dir == dir {
			gap.Until = max(gap.Until, g.Until)
		} else {
			others = append(others, g)
		}
	}
	h.Gaps = append(others, gap)
}

// TrashCompleteSince returns the time from which the rules and some holds have kept all deleted mail of a directory.
// Dirs has that directory and its ancestors, nearest first.
func (m *Map) TrashCompleteSince(dirs []Ino, holds Holds, now time.Time) int64 {
	since := now.Add(-m.Trash.Nearest(dirs...).Retention()).UnixNano()
	for _, g := range m.TrashHistory.Gaps {
		if g.Dir == VolumeRoot(RootVolume) || slices.Contains(dirs, g.Dir) {
			since = max(since, g.Until)
		}
	}
	for _, h := range holds {
		held := h.Since + 1 // it was rounded down
		if h.Until <= now.Unix() {
			held = max(held, now.Unix()+1-h.Seconds)
		}
		since = min(since, time.Unix(held, 0).UnixNano())
	}
	return since
}
