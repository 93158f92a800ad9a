package mon

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// addOSD boots an OSD on a host of its own.
func addOSD(t *testing.T, m *Monitor, host string) objstore.OSDInfo {
	t.Helper()
	o := objstore.OSDInfo{UUID: NewFSID(), Addr: host + ":1", Host: host, Weight: 1, In: true}
	var err error
	o.ID, err = m.allotOSD(t.Context(), o)
	must(t, err)
	o.Starts, o.Run = 1, "first"
	_, err = m.Boot(t.Context(), o, objstore.MapFormat)
	must(t, err)
	return o
}

// putLasting stores a daemon's key with a lease that outlasts a slow test.
func putLasting(t *testing.T, m *Monitor, key, value string) {
	t.Helper()
	lease, err := m.db.Client.Grant(t.Context(), 3600)
	must(t, err)
	_, err = m.db.Client.Put(t.Context(), key, db.Seal(key, []byte(value)), clientv3.WithLease(lease.ID))
	must(t, err)
}

// unmigrate gives a monitor's map the formats of a cluster of release 0.6 without compression.
func unmigrate(t *testing.T, m *Monitor) *objstore.Map {
	t.Helper()
	cm, err := m.Update(t.Context(), func(cm *objstore.Map) error { cm.Format, cm.DaemonFormat = cm.NeededFormat(), 0; return nil })
	must(t, err)
	return cm
}

func wantMigrated(t *testing.T, m *Monitor, epoch uint64) {
	t.Helper()
	if cm := mapOf(t, m); cm.Format != objstore.MigratedFormat || cm.DaemonFormat != objstore.MigratedFormat || cm.Epoch != epoch {
		t.Fatalf("formats %d and %d in epoch %d, want the newest in epoch %d", cm.Format, cm.DaemonFormat, cm.Epoch, epoch)
	}
}

func TestSingleNodeMigratesOnce(t *testing.T) {
	dir := t.TempDir()
	m := open(t, dir)
	wantMigrated(t, m, 1)
	old := unmigrate(t, m)
	for range 2 {
		must(t, m.Close())
		m = open(t, dir)
		wantMigrated(t, m, old.Epoch+1)
	}
	restored, err := Open(t.Context(), Options{Dir: t.TempDir(), Seed: &Seed{Map: old}, Log: quiet()})
	must(t, err)
	defer func() { must(t, restored.Close()) }()
	wantMigrated(t, restored, old.Epoch+1)
	if old.DaemonFormat != 0 {
		t.Error("the seed was changed, but a restore judges the old cluster by it")
	}
}

func TestMigrationWaitsForOlderPrograms(t *testing.T) {
	m := joinable(t)
	addOSD(t, m, "stopped")
	o := addOSD(t, m, "192.0.2.1")
	old := unmigrate(t, m)
	report := func(version string) monapi.Report {
		return monapi.Report{MapFormat: objstore.MapFormat, Version: version, Run: o.Run}
	}
	putReport := func(r monapi.Report) {
		b, err := json.Marshal(r)
		must(t, err)
		putLasting(t, m, fmt.Sprint(db.PrefixBeat, o.ID), string(b))
	}
	connect := func(host, version string) func() {
		return m.Access.TrackConnection(monapi.ClientInfo{Name: "client.a", Program: monapi.Program{Kind: monapi.MountClient, Host: host, Version: version}})
	}
	refused := func(want string) {
		t.Helper()
		_, err := enableUpgrade(m, t.Context(), monapi.None{})
		_, needing := m.Update(t.Context(), func(cm *objstore.Map) error { cm.HashedHomes = true; return nil })
		for _, err := range []error{err, needing} {
			if !errors.Is(err, objstore.NotPermitted) || !strings.Contains(err.Error(), "run: "+want+";") {
				t.Fatalf("got %v, want a refusal that names %s", err, want)
			}
		}
	}
	putLasting(t, m, db.PrefixMon+"mon.b", "h:1 s3-index map-format-13 reboot run=1")
	putReport(monapi.Report{MapFormat: objstore.SiteFormat})
	defer connect("mx1", "0.7.0")()
	disconnect := connect("mx2", "0.6.0")
	const mount = "mount client.a on host mx2 (0.6.0)"
	refused(fmt.Sprintf("mon.b (0.6 or earlier), osd.%d (0.4 or earlier), %s", o.ID, mount))
	if _, err := m.Boot(t.Context(), o, 0); err != nil {
		t.Fatalf("an older OSD cannot boot before the migration: %v", err)
	}
	putLasting(t, m, db.PrefixMon+"mon.b", "h:1 s3-index reboot version=0.7.0 run=1")
	putReport(report("0.7.0"))
	refused(mount)
	disconnect()
	for range 2 {
		give[monapi.Changed](t, m, "upgrade enable")
		wantMigrated(t, m, old.Epoch+1)
	}

	if _, err := m.Boot(t.Context(), o, objstore.HistoryFormat); !errors.Is(err, objstore.Unsupported) {
		t.Errorf("boot of an OSD of 0.4: %v", err)
	}
	must(t, sendBeat(t, m, o.ID, report("0.6.0")))
	if _, err := m.Boot(t.Context(), o, objstore.MapFormat); !errors.Is(err, objstore.Unsupported) || mapOf(t, m).OSD(o.ID).Up {
		t.Errorf("an OSD of 0.6 stays up, or boots again: %v", err)
	}
	o.Starts, o.Run = o.Starts+1, "upgraded"
	_, err := m.Boot(t.Context(), o, objstore.MapFormat)
	must(t, err)
}

func TestConversionWaitsForLastRelease(t *testing.T) {
	m := joinable(t)
	o := addOSD(t, m, "192.0.2.1")
	runOSD := func(version string) {
		b, err := json.Marshal(monapi.Report{MapFormat: objstore.LossesFormat, Version: version, Run: o.Run})
		must(t, err)
		putLasting(t, m, fmt.Sprint(db.PrefixBeat, o.ID), string(b))
	}
	runOSD("0.7.0")
	_, err := allowConversion(m, t.Context())
	if !errors.Is(err, objstore.NotPermitted) || !strings.Contains(err.Error(), fmt.Sprintf("osd.%d (0.7.0)", o.ID)) || mapOf(t, m).Format != objstore.MigratedFormat {
		t.Fatalf("beside an OSD of release 0.7: %v", err)
	}
	runOSD(firstMixedVersion)
	_, err = allowConversion(m, t.Context())
	must(t, errors.Join(err, migrateAlone(t.Context(), m)))
	if cm := mapOf(t, m); cm.Format != objstore.MixedFormat || cm.DaemonFormat != objstore.MixedFormat {
		t.Errorf("the map has formats %d and %d", cm.Format, cm.DaemonFormat)
	}
}

func TestClientOfStoppedMonitorsIsNoObstacle(t *testing.T) {
	m := joinable(t)
	old := unmigrate(t, m)
	defer m.Access.TrackConnection(monapi.ClientInfo{Name: "client.a", Program: monapi.Program{Kind: monapi.MountClient, Version: "0.5.0"}})()
	putLasting(t, m, db.PrefixMon+"mon.a", fmt.Sprint("h:1 version=0.7.0 run=", time.Now().Add(time.Hour).UnixNano()))
	give[monapi.Changed](t, m, "upgrade enable")
	wantMigrated(t, m, old.Epoch+1)
}

func TestMonitorAnnouncesVersionAndRun(t *testing.T) {
	m := joinable(t)
	m.version = "0.7.0"
	must(t, m.present(t.Context(), objstore.MonInfo{Name: "mon.a", Addr: "h:1"}, &presence{announced: true}))
	there, err := m.monsThere(t.Context())
	must(t, err)
	if a := there["mon.a"]; a.version() != m.version || a.run() == "" {
		t.Errorf("the monitor announces %q, want its version and its run", a.words)
	}
}
