package recovery

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"pillarbox/objstore/durable"
)

const checkpointFormat = 1

// checkpoint states which chunks were in place: all that precede End and that
// Pending does not cover, under the placement in Pools. An old checkpoint is as
// true as a new one, so a crash only causes more checks.
type checkpoint struct {
	Format  int            `json:"format"`
	End     uint64         `json:"end"`
	Pools   membership     `json:"pools"`
	Pending []pendingGroup `json:"pending,omitempty"`
}

// pendingGroup covers the chunks of a group from a position on.
type pendingGroup struct {
	groupID
	From uint64 `json:"from"`
}

func decodeCheckpoint(b []byte) (c checkpoint, err error) {
	if err := durable.UnmarshalJSON(b, &c); err != nil {
		return checkpoint{}, err
	}
	if c.Format != checkpointFormat || c.Pools == nil {
		return checkpoint{}, fmt.Errorf("not a checkpoint of format %d", checkpointFormat)
	}
	return c, nil
}

// Resume loads the work that the previous run left. Without a usable checkpoint,
// all chunks are checked. It must precede Run and the first new chunk.
func (r *Recoverer) Resume() error {
	var c checkpoint
	b, err := r.store.LoadCheckpoint()
	if err == nil && len(b) > 0 {
		c, err = decodeCheckpoint(b)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.opt.Log.Warn("cannot read the recovery checkpoint; checking all chunks", "err", err)
	}
	end := r.store.End()
	if c.End > end { // the last segment was deleted, and its positions will be used again
		c.End = end
		if err := r.save(c); err != nil {
			return err
		}
	}
	if c.End < end {
		c.Pending = append(c.Pending, pendingGroup{allGroups, c.End})
	}
	r.backlog.members = c.Pools
	for _, p := range c.Pending {
		r.backlog.sweeps.add(p.groupID, task{verdict: verdict{state: unchecked}, position: p.From, due: r.opt.Clock.Now()})
	}
	return nil
}

// checkpoint saves the backlog if it has changed.
func (r *Recoverer) checkpoint() {
	c := checkpoint{Format: checkpointFormat, End: r.store.End()}
	r.refresh() // the backlog now covers all chunks before End
	b := &r.backlog
	pending := sweeps{}
	for g, t := range b.sweeps {
		pending.add(g, *t)
	}
	for g, t := range b.queue.groups {
		pending.add(g, *t)
	}
	for id, t := range b.chunks {
		if g, ok := b.layout.groupOf(id); ok && t.position != noPosition {
			pending.add(g, *t)
		}
	}
	c.Pools = b.members
	for g, t := range pending {
		c.Pending = append(c.Pending, pendingGroup{g, t.position})
	}
	slices.SortFunc(c.Pending, func(a, b pendingGroup) int { return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.PG, b.PG)) })
	if err := r.save(c); err != nil {
		r.opt.Log.Warn("the next start will check more chunks", "err", err)
	}
}

func (r *Recoverer) save(c checkpoint) error {
	b, err := json.Marshal(c)
	if err == nil && !bytes.Equal(b, r.saved) {
		err = r.store.SaveCheckpoint(durable.AddChecksum(b))
	}
	if err != nil {
		return fmt.Errorf("save the recovery checkpoint: %w", err)
	}
	r.saved = b
	return nil
}
