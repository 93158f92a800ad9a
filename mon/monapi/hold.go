package monapi

import "pillarbox/objstore"

// The commands of holds.
var (
	HoldSet    = declare[Hold, Changed](Spec{Name: "hold set"}).checked(checkHold)
	HoldLock   = declare[RuleDir, Changed](Spec{Name: "hold lock"})
	HoldRemove = declare[RuleDir, Changed](Spec{Name: "hold rm"})

	HoldReleaseLost = declare[Files, Changed](Spec{Name: "hold release-lost"})

	// These change nothing, but the audit log records them.
	HoldList   = declare[HoldPath, objstore.Holds](Spec{Name: "hold ls"})
	HoldExport = declare[HoldPath, objstore.Holds](Spec{Name: "hold export"})
)

// Hold sets a hold; see objstore.Hold. Seconds and Until keep their values if they are 0.
type Hold struct {
	Dir            objstore.Ino
	Path           string
	Seconds, Until int64
	Above          []objstore.Ino
	Defer          bool // a shorter value waits for grace.Period
}

func (h *Hold) params() []param {
	return []param{arg(&h.Dir, inode), arg(&h.Path, text), arg(&h.Seconds, seconds), arg(&h.Until, seconds), list(&h.Above, inode), deferred(&h.Defer)}
}

func checkHold(h *Hold, args []string, err error) error {
	if err != nil || !isDirectory(h.Dir, h.Path) {
		return invalid("hold %q", args)
	}
	return nil
}

// HoldPath is a path from the root of the store.
type HoldPath struct{ Path string }

func (h *HoldPath) params() []param { return []param{arg(&h.Path, text)} }

// Files names files by their inodes.
type Files struct{ Inodes []objstore.Ino }

func (f *Files) params() []param { return []param{list(&f.Inodes, inode)} }
