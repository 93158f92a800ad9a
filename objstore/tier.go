package objstore

import (
	"fmt"
	"time"
)

// MaxTierAge is the highest age in a TierRule.
const MaxTierAge = 36500 * 24 * time.Hour

// TierRule moves the files of the store, a domain or an account to a pool once they
// have been unmodified for some time.
type TierRule struct {
	Dir     Ino    `json:"dir"`
	Path    string `json:"path"`           // of the directory when the rule was made
	Pool    int    `json:"pool,omitempty"` // 0 if the rule is off
	Seconds int64  `json:"age_seconds"`    // 0 turns tiering off

	SmallOnly bool `json:"small_only,omitempty"` // only bodies that are stored with the metadata move
}

func (r TierRule) directory() (Ino, string) { return r.Dir, r.Path }

// Off reports whether the rule moves nothing.
func (r TierRule) Off() bool { return r.Seconds == 0 }

// Age returns how long a file must have been unmodified.
func (r TierRule) Age() time.Duration { return time.Duration(r.Seconds) * time.Second }

// Interval returns the time between two scans of an account.
func (r TierRule) Interval() time.Duration { return min(max(r.Age()/4, time.Second), 24*time.Hour) }

// TierRules are sorted by directory.
type TierRules []TierRule

// Set adds a rule, or replaces the rule of the same directory.
func (rules *TierRules) Set(r TierRule) { *rules = withRule(*rules, r) }

// Nearest returns the rule of the first directory that has one, or else the store's.
func (rules TierRules) Nearest(dirs ...Ino) TierRule {
	return nearestRule(rules, dirs, TierRule{Dir: VolumeRoot(RootVolume), Path: "/"})
}

// MaxTierPoll is the longest time between two requests of a worker to a metadata leader.
const MaxTierPoll = 10 * time.Minute

// Poll returns how often workers ask for cold files, or 0 if all rules are off.
func (rules TierRules) Poll() (every time.Duration) {
	for _, r := range rules {
		if d := min(r.Interval(), MaxTierPoll); !r.Off() && (every == 0 || d < every) {
			every = d
		}
	}
	return every
}

func (m *Map) tierFault() string {
	for _, r := range m.Tier {
		switch p := m.Pool(r.Pool); {
		case r.Seconds < 0 || r.Seconds > int64(MaxTierAge/time.Second):
			return fmt.Sprintf("the tier rule for %q has an age of %d seconds", r.Path, r.Seconds)
		case !r.Off() && (p == nil || p.Kind != DataPool):
			return fmt.Sprintf("the tier rule for %q names pool %d, which is not a data pool", r.Path, r.Pool)
		}
	}
	return directoryFault("tier", m.Tier)
}

// Limits of a ColdPage.
const (
	MaxColdFiles       = 1000
	MaxColdFileExtents = 1024 // of one file; a later scan lists the rest
)

// ColdQuery asks the leader of a metadata group for files that a tier rule wants moved.
type ColdQuery struct {
	Worker   uint64   // the session that will move them
	From     VolumeID // the Next of the previous page, or 0
	Only     bool     // the worker asks only whether the volume From is due for spreading
	Spread   bool     // the worker knows that spreading takes no body out of log shipping
	HasKeys  bool     // the worker can read encrypted volumes
	External []int    // the external pools that the worker can reach
	SkipHeld bool     // the worker may not move mail under a hold; the server sets this
}

// ColdPage lists files of one volume. The leader reserves the volume for the worker for a while.
type ColdPage struct {
	Volume VolumeID
	Pool   int        // the target
	Key    []byte     // the volume's wrapped key; empty if it is not encrypted
	Files  []ColdFile // may be empty
	// Next continues the listing, and is 0 at the end of the group. It equals Volume if
	// that volume may have more files.
	Next VolumeID
}

// ColdFile holds the extents of a file that are due to move.
type ColdFile struct {
	Ino     Ino
	Extents []Extent
}

// Packable reports whether the extent moves with a Pack rather than a MoveChunk.
func (e Extent) Packable() bool {
	_, _, packed := e.Chunk.Pack()
	return e.Off < PackSpan && (e.Kind == Resident || e.Kind == Pooled && packed)
}

// Relocation is a change that moves bytes and alters neither contents nor attributes:
// a Pack, a MoveChunk or an EncryptBodies. It commutes with the changes of a volume's delegation holder.
type Relocation interface {
	Change
	// Relocated returns the invalidations that the change causes.
	Relocated() []Event
}

// Relocated implements Relocation.
func (c Pack) Relocated() []Event { return EventsOf(c, Result{}) }

// Relocated implements Relocation.
func (c MoveChunk) Relocated() []Event { return EventsOf(c, Result{Attr: Attr{Mode: ModeRegular}}) }
