package transfer

import (
	"cmp"
	"context"

	"pillarbox/objstore"
	"pillarbox/osd/internal/replica"
)

// memberSnapshot is a snapshot for a member of the group.
type memberSnapshot struct {
	*leaderSnapshot
	plan *plan
}

var _ Planner = memberSnapshot{}

func (s memberSnapshot) Close() {
	s.mgr.elevator.remove(s.plan)
	s.leaderSnapshot.Close()
}

func (s memberSnapshot) Urgent() bool { return s.urgent }

func (s memberSnapshot) Changed(_ context.Context, since replica.Entry) ([]objstore.VolumeID, bool, error) {
	vols, known := s.g.ChangedSince(since)
	return vols, known, nil
}

func (s memberSnapshot) Plan(ctx context.Context, ids []objstore.ChunkID) (n int, err error) {
	if !s.plan.started.IsZero() {
		return 0, nil
	}
	err = s.step(ctx, func(late func() bool) error {
		for ; n < len(ids) && (n == 0 || !late()); n++ {
			entry, ok, err := s.base.BodyEntry(ids[n])
			if err := cmp.Or(s.checkBody(ids[n]), err); err != nil {
				return err
			}
			if !ok {
				continue
			}
			if err := s.plan.list.Add(entry); err != nil {
				s.mgr.log.Warn("a snapshot transfer cannot read in disk order and will be slow", "pg", s.g.ID(), "err", err)
				break
			}
			s.plan.total += int64(entry.Size)
		}
		return nil
	})
	return n, err
}

func (s memberSnapshot) Ready(ctx context.Context) ([]objstore.ChunkID, bool, error) {
	ctx, err := s.admit(ctx)
	if err != nil {
		return nil, false, err
	}
	return s.mgr.elevator.ready(ctx, s.plan)
}

func (s memberSnapshot) Bodies(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error) {
	if bodies := s.mgr.elevator.take(s.plan, ids); len(bodies) > 0 {
		return bodies, nil
	}
	return s.leaderSnapshot.Bodies(ctx, ids)
}
