package transfer

import (
	"context"

	"pillarbox/osd/internal/replica"
)

// A replica that scrub found different from the others is replaced as one is that lost
// its log: by pulling the leader's state. But this member has acknowledged entries, and
// others count on its having them. So it first stops listening, then the leader commits
// one more entry, which takes a majority without this member, and only a state with that
// entry replaces what there is: all that the member ever acknowledged is in it, and on a
// majority of others.

// pullAnew is pull for a member that has a state.
func (mgr *Manager) pullAnew(ctx context.Context, job *replica.Pull) error {
	rejoin := job.Isolate()
	defer rejoin()
	from, _ := job.From()
	short, cancel := context.WithTimeout(ctx, replica.AdvanceTime)
	err := mgr.opt.Source.Advance(short, from, job.Group().ID())
	cancel()
	if err != nil {
		job.End()
		return err
	}
	return mgr.pull(ctx, job)
}
