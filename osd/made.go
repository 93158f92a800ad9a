package osd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// A session that a volume is lent to (coherence/delegation.go) works its changes out itself, answers who asked
// for them, and tells the leader, many at a time. The leader works them out again, with
// the same code over the same state, and so with the same result. NFS calls that a
// write delegation. Before anybody else learns something of the volume the loan is recalled, and the
// session says first what it has made.

// ApplyMade makes changes that the session of ctx's lease has made in volumes that are lent to it,
// in their order and in as few log entries as fit them. told hears what came of them once they are in order; p holds when
// ApplyMade returns. Unavailable: the session has to say first what it has (Hold), unless it says these changes again (r.Made).
func (o *OSD) ApplyMade(ctx context.Context, pg uint32, r objstore.Request, list []objstore.Made, p objstore.Promise, told func([]objstore.Outcome)) (err error) {
	request := o.meter.Begin(ctx)
	defer func() {
		for _, m := range list {
			request.End(changeOp(m.Change), err)
		}
	}()
	g, err := o.replicas.Group(pg)
	if err != nil {
		return err
	}
	lease, ok := objstore.LeaseOf(ctx)
	if !ok || lease.Session != r.Session {
		return fmt.Errorf("changes of a session under no lease of its own: %w", objstore.Invalid)
	}
	if slices.ContainsFunc(list, func(m objstore.Made) bool { _, moves := m.Change.(objstore.Relocation); return moves }) {
		return fmt.Errorf("a delegation does not cover relocations: %w", objstore.Invalid) // see checkMover
	}
	if r.Made != 0 {
		rare.Hit(rare.ReplayAfterFailover)
		err = g.Clients().AdmitReplay(ctx, r.Session)
	} else {
		err = errors.Join(o.replicas.Sessions().Check(lease), g.Clients().CheckActive(lease.Session))
	}
	if err != nil {
		return err
	}
	delta, out, at, err := g.ApplyBatch(ctx, lease, r, list, p)
	if err != nil {
		return err
	}
	for _, m := range list {
		o.eng.NoteNamed(m.Change)
	}
	o.afterApply(delta)
	if o.roomToGrow() != nil {
		for i := range out {
			out[i].Next = 0 // it has to ask, and hears that there is no room
		}
	}
	o.endDelegationsNearQuota(pg, list, out)
	told(out)
	if p == objstore.Ordered {
		return nil
	}
	return g.AwaitDurable(ctx, at)
}
