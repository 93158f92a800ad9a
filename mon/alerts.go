package mon

import (
	"context"
	"errors"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/db"
)

const keyAlerts = db.PrefixRecord + "alerts"

var errAlertsChanged = errors.New("the alert record has changed")

func getAlerts(m *Monitor, ctx context.Context) (moncmd.Alerts, error) {
	r, err := db.ReadRecord[moncmd.Alerts](ctx, database{m}, keyAlerts)
	if r == nil {
		return moncmd.Alerts{}, err
	}
	return *r, nil
}

func swapAlerts(m *Monitor, ctx context.Context, req moncmd.Alerts) (swapped bool, _ error) {
	err := editRecord(ctx, m, keyAlerts, func(r *moncmd.Alerts) error {
		if r.Revision != req.Revision {
			return errAlertsChanged
		}
		r.Revision, r.State = r.Revision+1, req.State
		return nil
	})
	if errors.Is(err, errAlertsChanged) {
		return false, nil
	}
	return err == nil, err
}
