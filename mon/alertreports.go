package mon

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/terminal"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/monapi"
)

const (
	keyAlertSettings = db.PrefixRecord + "alert-settings"
	keyAlertFaults   = db.PrefixRecord + "alert-faults"

	// hostFaultLasts is how long the faults of a host count after its last report. It may have left.
	hostFaultLasts   = time.Hour
	hostFaultRefresh = 10 * time.Minute
)

// hostFaults has what the hosts have reported of their alerts or their mail servers, by host.
type hostFaults map[string]reportedFaults

type reportedFaults struct {
	Faults   []string  `json:"faults"`
	Reported time.Time `json:"reported"`
}

// errUnchanged spares the database a write for each check of each host.
var errUnchanged = errors.New("the record is unchanged")

// editIfChanged is db.EditRecord for an edit that reports whether it has changed anything.
func editIfChanged[T any](ctx context.Context, m *Monitor, key string, edit func(*T) bool) error {
	err := db.EditRecord(ctx, m.db, key, func(record *T) error {
		if !edit(record) {
			return errUnchanged
		}
		return nil
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

func reportAlerts(m *Monitor, ctx context.Context, req monapi.AlertReport) (none monapi.None, _ error) {
	settingsErr := editIfChanged(ctx, m, keyAlertSettings, func(kept *monapi.KeptAlerts) bool {
		changed := kept.Origin != monapi.AlertsOwn || !bytes.Equal(kept.Settings, req.Settings)
		*kept = monapi.KeptAlerts{Settings: req.Settings}
		return changed
	})
	return none, errors.Join(settingsErr, recordHostFaults(ctx, m, keyAlertFaults, req.Host, req.Faults))
}

// recordHostFaults replaces the faults of one host in the record with the given key.
func recordHostFaults(ctx context.Context, m *Monitor, key, host string, faults []string) error {
	now := m.now()
	return editIfChanged(ctx, m, key, func(all *hostFaults) bool {
		old := (*all)[host]
		isFresh := len(old.Faults) == 0 || now.Sub(old.Reported).Abs() < hostFaultRefresh
		if slices.Equal(old.Faults, faults) && isFresh {
			return false
		}
		*all = all.current(now)
		(*all)[host] = reportedFaults{faults, now}
		return true
	})
}

func (all hostFaults) current(now time.Time) hostFaults {
	left := hostFaults{}
	for host, f := range all {
		if len(f.Faults) > 0 && now.Sub(f.Reported).Abs() < hostFaultLasts {
			left[host] = f
		}
	}
	return left
}

func keptAlerts(m *Monitor, ctx context.Context) (monapi.KeptAlerts, error) {
	kept, err := db.ReadRecord[monapi.KeptAlerts](ctx, m.db, keyAlertSettings)
	return *cmp.Or(kept, &monapi.KeptAlerts{}), err
}

// restoreAlerts leaves the settings that an admin has already given to the new site.
func restoreAlerts(m *Monitor, ctx context.Context, req monapi.KeptAlerts) (none monapi.None, _ error) {
	return none, editIfChanged(ctx, m, keyAlertSettings, func(kept *monapi.KeptAlerts) bool {
		if kept.Origin == monapi.AlertsOwn && len(kept.Settings) > 0 {
			return false
		}
		*kept = req
		return true
	})
}

func resumeAlerts(m *Monitor, ctx context.Context) (none monapi.None, _ error) {
	return none, editIfChanged(ctx, m, keyAlertSettings, func(kept *monapi.KeptAlerts) bool {
		isDormant := kept.Origin == monapi.AlertsDormant
		kept.Origin = monapi.AlertsInherited
		return isDormant
	})
}

// NoteAlerts raises ALERT_FAILED.
func (m *Monitor) NoteAlerts(ctx context.Context, st *monapi.Status) {
	if detail := describeHostFaults(ctx, m, keyAlertFaults, "alerts", "%s %s"); len(detail) > 0 {
		status.Raise(st, healthcode.AlertFailed, "alerts do not reach a destination", detail)
	}
}

// describeHostFaults has a line for each fault in a record. The format takes the host and the fault.
func describeHostFaults(ctx context.Context, m *Monitor, key, subject, format string) (detail []string) {
	all, err := db.ReadRecord[hostFaults](ctx, m.db, key, clientv3.WithSerializable())
	if err != nil {
		detail = append(detail, fmt.Sprintf("cannot read the record of %s: %v", subject, err))
	}
	current := cmp.Or(all, &hostFaults{}).current(m.now())
	for _, host := range slices.Sorted(maps.Keys(current)) {
		for _, fault := range current[host].Faults {
			detail = append(detail, terminal.Escape(fmt.Sprintf(format, host, fault)))
		}
	}
	return detail
}
