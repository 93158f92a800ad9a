package admin

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/internal/monitoring/alert"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore/fault"
)

// ErrNotAdmin is the refusal of OpenForAlerts.
var ErrNotAdmin = errors.New("alerts need an admin's credentials")

// OpenForAlerts checks a cluster's credentials without a request, which the monitors would count as dropped.
func (sel Selector) OpenForAlerts() (alert.Store, error) {
	s, err := Open(sel)
	if err != nil {
		return nil, err
	}
	dir, err := s.Credentials()
	if dir != "" && !isAdmin(dir) {
		err = fmt.Errorf("%w; %s", ErrNotAdmin, RunOnServer)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return alertStore{s}, nil
}

// alertStore implements alert.Store.
type alertStore struct{ *Store }

func (s alertStore) Health(ctx context.Context) (*monapi.Status, error) {
	st, err := s.Status(ctx)
	if err != nil {
		return nil, err
	}
	if s.cluster != nil {
		s.cluster.refresh(ctx)
	} else {
		s.addMailServerChecks(ctx, st)
	}
	_ = s.Explain(ctx, st) // the check is then reported without the paths
	return st, nil
}

func (s alertStore) MountChecks(ctx context.Context) (checks []monapi.HealthCheck, _ error) {
	mounts, failures := s.Mounts()
	if errors.Is(failures, fault.NotRunning) {
		return nil, nil // the monitors report a missing mount
	}
	for _, m := range mounts {
		st, err := adminapi.Health.Call(ctx, m.Process, adminapi.None{})
		if failures = errors.Join(failures, err); err == nil {
			checks = append(checks, st.Checks...)
		}
	}
	return checks, failures
}
