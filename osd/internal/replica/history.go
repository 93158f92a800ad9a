package replica

import (
	"slices"

	"pillarbox/objstore"
	"pillarbox/osd/internal/engine"
)

// maxTerms limits the terms that a history covers.
const maxTerms = 1024

// history summarizes the entries that a member has flushed since it started. It outlasts
// the log, and takes memory for each volume instead of each change. The group's mu guards it.
type history struct {
	terms   []Entry                      // the first known entry of each term
	changed map[objstore.VolumeID]uint64 // the last index of the latest flush that changed a volume
}

// noteFlushed adds a layer to the history. Called with mu held, before hard.applied advances.
func (g *Group) noteFlushed(l *engine.Layer) {
	h := &g.catchUp.history
	if h.changed == nil {
		*h = history{[]Entry{{Index: g.hard.applied, Term: g.hard.appliedTerm}}, map[objstore.VolumeID]uint64{}}
	}
	last, lastTerm := l.Last()
	for i := g.hard.applied + 1; i <= last && h.terms[len(h.terms)-1].Term != lastTerm; i++ {
		term, err := g.storage.Term(i)
		if err != nil { // the next flush starts a new history
			*h = history{}
			return
		}
		if term != h.terms[len(h.terms)-1].Term {
			h.terms = append(h.terms[max(0, len(h.terms)-maxTerms):], Entry{Index: i, Term: term})
		}
	}
	l.EachVolume(func(vol objstore.VolumeID) { h.changed[vol] = last })
}

// ChangedSince lists at least the volumes that the flushed entries after one have changed.
// Known is false if the member's history does not contain that entry.
func (g *Group) ChangedSince(e Entry) (vols []objstore.VolumeID, known bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	h := &g.catchUp.history
	for _, first := range h.terms {
		if first.Index <= e.Index {
			known = first.Term == e.Term
		}
	}
	if !known || e.Index > g.hard.applied {
		return nil, false
	}
	for vol, index := range h.changed {
		if index > e.Index {
			vols = append(vols, vol)
		}
	}
	slices.Sort(vols)
	return vols, true
}
