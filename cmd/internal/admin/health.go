package admin

import (
	"context"
	"fmt"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/internal/mon/health"
	"pillarbox/mon"
)

// Health is Status. For a cluster that was named by a mount, it adds the problems of that mount.
func (s *Store) Health(ctx context.Context) (*mon.Status, error) {
	st, err := s.Status(ctx)
	if err != nil || s.cluster == nil || s.process == nil {
		return st, err
	}
	own, err := adminapi.Health.Call(ctx, s.process, adminapi.None{})
	if err != nil {
		health.Raise(st, fmt.Errorf("the state of the mount is unknown: %w", err))
		return st, nil
	}
	for _, check := range own.Checks {
		st.Add(check)
	}
	return st, nil
}

// NameDamage adds the paths of damaged files to a result of Health.
func (s *Store) NameDamage(ctx context.Context, st *mon.Status) error {
	if s.cluster == nil || len(health.DamagedInodes(st)) == 0 { // a single-node store names them itself
		return nil
	}
	tree, err := s.cluster.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tree.Close() }() // nothing was written
	ctx, cancel := context.WithTimeout(ctx, adminapi.HealthTimeout)
	defer cancel()
	health.NameDamage(ctx, st, tree.Client)
	return nil
}
