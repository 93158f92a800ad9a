package e2e

import (
	"slices"
	"testing"
)

// nameChange is the effect that a call has on the names of one file, if it is made.
type nameChange struct {
	removes, adds string
	failed        bool
	uncertain     bool // the promises allow either outcome
}

// namesFit reports whether changes can leave a file with exactly these names, which are sorted.
// Every change adds a fresh name, so the end shows which of them were made.
func namesFit(changes []nameChange, names []string) bool {
	states := [][]string{nil}
	for _, c := range changes {
		var next [][]string
		for _, state := range states {
			if c.failed || c.uncertain {
				next = append(next, state)
			}
			if c.failed && !c.uncertain || c.removes != "" && !slices.Contains(state, c.removes) {
				continue
			}
			made := slices.DeleteFunc(append([]string{c.adds}, state...), func(name string) bool { return name == "" || name == c.removes })
			slices.Sort(made)
			next = append(next, made)
		}
		states = next
	}
	return slices.ContainsFunc(states, func(state []string) bool { return slices.Equal(state, names) })
}

func TestStallsModel(t *testing.T) {
	for what, c := range map[string]struct {
		change nameChange
		names  []string
		fits   bool
	}{
		"a rename is made":            {nameChange{removes: "a", adds: "b"}, []string{"b"}, true},
		"a rename is lost":            {nameChange{removes: "a", adds: "b"}, []string{"a"}, false},
		"an unsynced rename is lost":  {nameChange{removes: "a", adds: "b", uncertain: true}, []string{"a"}, true},
		"the file is lost with it":    {nameChange{removes: "a", adds: "b", uncertain: true}, nil, false},
		"half of a rename is made":    {nameChange{removes: "a", adds: "b", uncertain: true}, []string{"a", "b"}, false},
		"a failed link is not made":   {nameChange{adds: "b", failed: true}, []string{"a"}, true},
		"a failed link is made":       {nameChange{adds: "b", failed: true}, []string{"a", "b"}, false},
		"a failed unlink is made":     {nameChange{removes: "a", failed: true}, nil, false},
		"a restarted call has failed": {nameChange{removes: "a", adds: "b", failed: true, uncertain: true}, []string{"b"}, true},
	} {
		if got := namesFit([]nameChange{{adds: "a"}, c.change}, c.names); got != c.fits {
			t.Errorf("%s: the model says %t", what, got)
		}
	}
}
