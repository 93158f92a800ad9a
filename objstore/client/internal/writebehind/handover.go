package writebehind

import (
	"maps"

	"pillarbox/objstore"
)

// State is what another process needs to continue the session of an empty Queue.
type State struct {
	Sequences map[uint32]uint64 // the last request number, by group
	Losses    map[objstore.VolumeID]Loss
}

// Export returns the state. All requests must have ended, and all changes must be committed.
func (q *Queue) Export() State {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := State{Sequences: map[uint32]uint64{}, Losses: maps.Clone(q.losses)}
	for pg, g := range q.groups {
		s.Sequences[pg] = g.seqs.last
	}
	return s
}

// Restore loads an exported state into an unused Queue.
func (q *Queue) Restore(s State) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for pg, last := range s.Sequences {
		seqs := &q.group(pg).seqs
		seqs.last, seqs.low = last, last
	}
	maps.Copy(q.losses, s.Losses)
}
