package objstore

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Extended attributes of holds.
const (
	// HeldAttr is not stored. Setting it marks a message that is older than its hold, and
	// fails outside a held account.
	HeldAttr = "trusted.pillarbox.held"
	// OldKeyAttrPrefix begins the names under which a held account keeps replaced wrapped keys.
	OldKeyAttrPrefix = "trusted.pillarbox.oldkey."
	// RestoredAttrPrefix and a deletion time mark a held trash entry that has been restored.
	RestoredAttrPrefix = "trusted.pillarbox.restored."
)

// LocalAttrPrefix begins the attributes in which commands keep notes about one store. Listings
// leave them out, so that no copy of a directory gets them.
const LocalAttrPrefix = "trusted.pillarbox.local."

// IsHoldAttr reports whether holds maintain an attribute. A copy of the file must not get it.
func IsHoldAttr(name string) bool {
	return strings.HasPrefix(name, OldKeyAttrPrefix) || strings.HasPrefix(name, RestoredAttrPrefix)
}

// Hold protects the mail of the store, a domain or an account from removal and change.
type Hold struct {
	Dir     Ino    `json:"dir"`
	Path    string `json:"path"`                   // of the directory when the hold was set
	Above   []Ino  `json:"above,omitempty"`        // the directory's ancestors
	Seconds int64  `json:"keep_seconds,omitempty"` // minimum retention after a deletion
	Since   int64  `json:"since"`                  // when the hold was first set, in Unix seconds
	Until   int64  `json:"until,omitempty"`        // nothing is removed before, in Unix seconds
	Locked  bool   `json:"locked,omitempty"`       // it can only be extended
}

func (h Hold) directory() (Ino, string) { return h.Dir, h.Path }

// Holds are sorted by directory. All holds that cover an account apply to it.
type Holds []Hold

// Cutoff returns the latest time that is certain to be at least age ago, or the zero time.
type Cutoff func(age time.Duration) time.Time

// Set adds a hold, or replaces the hold of the same directory.
func (holds *Holds) Set(h Hold) { *holds = withRule(*holds, h) }

// Covering returns the holds of an account or directory with the given parent. It includes
// the holds below the directory, which need it for their paths.
func (holds Holds) Covering(dir, parent Ino) (found Holds) {
	return holds.CoveringNested(dir, parent, Ancestors{})
}

// CoveringNested is Covering that also returns the holds of the directories above the parent.
func (holds Holds) CoveringNested(dir, parent Ino, above Ancestors) (found Holds) {
	for _, h := range holds {
		inherited := h.Dir == parent || h.Dir == VolumeRoot(RootVolume) || above.Contains(h.Dir)
		if h.Dir == dir || inherited || slices.Contains(h.Above, dir) {
			found = append(found, h)
		}
	}
	return found
}

// Includes reports whether a hold protects mail at least as long and as firmly as another.
func (h Hold) Includes(other Hold) bool {
	return h.Seconds >= other.Seconds && h.Until >= other.Until && (h.Locked || !other.Locked)
}

// Released returns the latest deletion time, in nanoseconds, that no hold retains.
// With a nil cutoff, no time passes.
func (holds Holds) Released(cutoff Cutoff) int64 {
	last := int64(math.MaxInt64)
	for _, h := range holds {
		// The end is measured as an age, so a clock that jumps ahead does not reach it.
		if cutoff == nil || h.Until != 0 && cutoff(time.Duration(h.Until-h.Since)*time.Second).Unix() < h.Since {
			return math.MinInt64
		}
		if h.Seconds > 0 {
			t := cutoff(time.Duration(h.Seconds) * time.Second)
			if t.IsZero() {
				return math.MinInt64
			}
			last = min(last, t.UnixNano())
		}
	}
	return last
}

// Active reports whether any of the holds has not ended.
func (holds Holds) Active(cutoff Cutoff) bool { return holds.Released(cutoff) != math.MaxInt64 }

func (holds Holds) fault() string {
	const longest = int64(MaxTrashRetention / time.Second)
	for _, h := range holds {
		badEnd := h.Until != 0 && (h.Until <= h.Since || h.Until-h.Since > longest)
		if badEnd || h.Seconds < 0 || h.Seconds > longest || h.Seconds == 0 && h.Until == 0 {
			return fmt.Sprintf("the hold on %q must last from 1 second to 36500 days", h.Path)
		}
	}
	return directoryFault("hold", holds)
}
