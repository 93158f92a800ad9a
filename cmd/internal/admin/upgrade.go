package admin

import (
	"context"
	"fmt"
	"time"

	"pillarbox/internal/core/release"
	"pillarbox/internal/host/version"
	"pillarbox/mon/monapi"
	"pillarbox/mon/monrpc"
	"pillarbox/objstore"
)

var errMonitorTooOld = fmt.Errorf("a monitor or the store's mount runs a release before %s; stop it, install this release and start it again, see docs/guides/upgrading.md: %w",
	release.Oldest, objstore.NotPermitted)

// refusedFor is how long a client that is too old counts as running. The monitors end each of its connections.
const refusedFor = 20 * time.Second

// UpgradeStatus names the programs that run an earlier release than this one, and the stopped daemons.
func (s *Store) UpgradeStatus(ctx context.Context) (monapi.Upgrade, error) {
	u, err := monapi.UpgradeStatus.Call(ctx, s.Command, monapi.None{})
	if err != nil {
		return u, err
	}
	if u.Monitors == nil {
		return u, errMonitorTooOld
	}
	cm, err := s.Map(ctx)
	if err != nil {
		return u, err
	}
	st, err := s.Status(ctx)
	if err != nil {
		return u, err
	}
	clients, err := monapi.ClientList.Call(ctx, s.Command, monapi.None{})
	if err != nil {
		return u, err
	}
	u.Enabled, u.Clients = monrpc.CheckMigrated(cm) == nil, clientsBehind(clients, version.String())
	u.Daemons = append(monitorsBehind(cm.Mons, u.Monitors, version.String()), osdsBehind(st.OSDs, s.SingleNode(), version.String())...)
	return u, nil
}

// monitorsBehind takes the versions of the running monitors.
func monitorsBehind(mons []objstore.MonInfo, versions map[string]string, current string) []string {
	names := []string{}
	for _, m := range mons {
		switch v, running := versions[m.Name]; {
		case !running:
			names = append(names, release.Label(m.Name, "down"))
		case release.Before(v, current):
			names = append(names, release.Label(m.Name, v))
		}
	}
	return names
}

func osdsBehind(osds []monapi.OSDStatus, singleNode bool, current string) (names []string) {
	for _, o := range osds {
		name := fmt.Sprint("osd.", o.ID)
		if singleNode {
			name = "the store's mount"
		}
		switch {
		case o.Report == nil || o.Report.Run != o.Run:
			names = append(names, release.Label(name, "not reporting"))
		case o.Report.Version == "" || release.Before(o.Report.Version, current):
			names = append(names, release.Label(name, o.Report.Version))
		}
	}
	return names
}

// clientsBehind cannot judge programs that use the Go library, because they state no version.
func clientsBehind(clients []monapi.ClientInfo, current string) []string {
	names := []string{}
	for _, c := range clients {
		running := c.Connected || release.TooOld(c.Version) && time.Since(c.LastContact) < refusedFor
		if running && !c.Revoked && release.Before(c.Version, current) {
			names = append(names, release.Label(c.Label(), c.Version))
		}
	}
	return names
}

// EnableUpgrade has the monitors migrate the store now, or say why they cannot.
func (s *Store) EnableUpgrade(ctx context.Context) (monapi.Upgrade, error) {
	st, err := s.UpgradeStatus(ctx)
	if err != nil {
		return st, err
	}
	if _, err := monapi.UpgradeEnable.Call(ctx, s.Command, monapi.None{}); err != nil {
		return st, err
	}
	return s.UpgradeStatus(ctx)
}
