package mon

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"pillarbox/internal/core/release"
	"pillarbox/internal/core/wait"
	"pillarbox/mon/internal/etcddb"
	"pillarbox/mon/internal/migration"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// versionWord begins the word of a monitor's key that has its version.
const versionWord = "version="

// value returns the rest of the word that begins with prefix.
func (a announced) value(prefix string) (string, bool) {
	for _, word := range a.words {
		if rest, ok := strings.CutPrefix(word, prefix); ok {
			return rest, true
		}
	}
	return "", false
}

func (a announced) version() string {
	if version, ok := a.value(versionWord); ok {
		return version
	}
	return "0.6 or earlier"
}

// runningPrograms returns everything that is connected to any monitor.
func runningPrograms(ctx context.Context, m *Monitor) (p migration.Programs, _ error) {
	there, err := m.monsThere(ctx)
	if err != nil {
		return p, err
	}
	p.Monitors = map[string]migration.Monitor{}
	for name, a := range there {
		run, _ := a.value(runWord)
		started, _ := strconv.ParseInt(run, 10, 64) // 0 is early enough
		p.Monitors[name] = migration.Monitor{Version: a.version(), Started: time.Unix(0, started)}
	}
	if p.OSDs, err = m.reports(ctx); err != nil {
		return p, err
	}
	p.Clients, err = m.Access.ClientList(ctx, monapi.None{})
	return p, err
}

// migrateMap migrates the map that an update is about to store, unless an older program runs.
// Stopped daemons are no obstacle: they are refused when they start.
func migrateMap(ctx context.Context, m *Monitor, cm *objstore.Map) error {
	p, err := runningPrograms(ctx, m)
	if err == nil {
		err = p.Check()
	}
	if err == nil {
		migration.Apply(cm)
	}
	return err
}

// migrate migrates the stored map with apply, if that is due.
func migrate(ctx context.Context, m *Monitor, apply func(*objstore.Map) error) (monapi.Changed, error) {
	shared, err := m.SharedMap(ctx)
	if err != nil {
		return monapi.Changed{}, err
	}
	if !migration.Due(shared.Map) {
		return monapi.Changed{Epoch: shared.Map.Epoch}, nil
	}
	cm, err := m.Update(ctx, apply)
	if err != nil {
		return monapi.Changed{}, err
	}
	m.log.Info("migrated the store to this release's formats", "format", cm.Format, "epoch", cm.Epoch)
	return monapi.Changed{Epoch: cm.Epoch}, nil
}

// migrateAlone is migrate for a monitor to which no program can be connected.
func migrateAlone(ctx context.Context, m *Monitor) error {
	_, err := migrate(ctx, m, func(cm *objstore.Map) error { migration.Apply(cm); return nil })
	return err
}

func enableUpgrade(m *Monitor, ctx context.Context, _ monapi.None) (monapi.Changed, error) {
	return migrate(ctx, m, func(cm *objstore.Map) error { return migrateMap(ctx, m, cm) })
}

// firstMixedVersion is the first that reads objstore.MixedFormat.
const firstMixedVersion = "0.8.0-dev"

// allowConversion raises the map to objstore.MixedFormat, unless a program runs that would refuse it.
func allowConversion(m *Monitor, ctx context.Context) (none monapi.None, _ error) {
	if cm, err := m.Map(ctx); err != nil || cm.Format >= objstore.MixedFormat {
		return none, err
	}
	_, err := m.Update(ctx, func(cm *objstore.Map) error {
		p, err := runningPrograms(ctx, m)
		if err != nil {
			return err
		}
		if older := slices.Concat(p.Before(firstMixedVersion)); len(older) > 0 {
			return fmt.Errorf("existing accounts get no key while programs before release 0.8 run: %s; upgrade them: %w",
				strings.Join(older, ", "), objstore.NotPermitted)
		}
		migration.Raise(cm, objstore.MixedFormat)
		return nil
	})
	return none, err
}

// keepMigrated migrates a cluster as soon as it can, also after the monitors have taken an older
// map from the OSDs. It first gives running programs the time to connect.
func keepMigrated(ctx context.Context, m *Monitor) {
	if wait.Sleep(ctx, settleTime) != nil {
		return
	}
	logged := ""
	for range wait.Ticks(ctx, time.Second) {
		attempt, cancel := context.WithTimeout(ctx, settleTime)
		shared, err := m.SharedMap(etcddb.WithLocalReads(attempt))
		if err == nil && migration.Due(shared.Map) {
			if _, err = enableUpgrade(m, attempt, monapi.None{}); err != nil && ctx.Err() == nil && err.Error() != logged {
				logged = err.Error()
				m.log.Warn("the migration of the store waits", "err", err)
			}
		}
		cancel()
	}
}

func upgradeStatus(m *Monitor, ctx context.Context, _ monapi.None) (monapi.Upgrade, error) {
	cm, err := m.Map(ctx)
	if err != nil {
		return monapi.Upgrade{}, err
	}
	p, err := runningPrograms(ctx, m)
	st := monapi.Upgrade{Enabled: !migration.Due(cm), Format: objstore.MapFormat, Monitors: map[string]string{}}
	st.Daemons, st.Clients = p.Obstacles()
	for name, running := range p.Monitors {
		st.Monitors[name] = running.Version
	}
	return st, err
}

// admitOSD refuses the start of an OSD that is too old. Releases 0.5 and 0.6 read this
// release's formats, so only its report tells.
func admitOSD(ctx context.Context, m *Monitor, b objstore.OSDInfo, format int) error {
	cm, _, reports, err := m.sharedState(etcddb.WithLocalReads(ctx))
	if err != nil {
		return err
	}
	stated := ""
	if r := reports[b.ID]; r.Run == b.Run && release.TooOld(r.Version) {
		stated = r.Version
	}
	if err := migration.Admit(cm, migration.Version(stated, format)); err != nil {
		return fmt.Errorf("osd.%d: %w", b.ID, err)
	}
	return nil
}

// shutOut reports whether an OSD has started although it is too old for the cluster.
func shutOut(ctx context.Context, m *Monitor, r monapi.Report) bool {
	if !release.TooOld(r.Version) {
		return false
	}
	shared, err := m.SharedMap(etcddb.WithLocalReads(ctx))
	return err == nil && migration.Admit(shared.Map, r.Version) != nil
}
