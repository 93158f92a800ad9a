package admin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func TestProgramsBehind(t *testing.T) {
	const current = "0.8.0"
	mons := []objstore.MonInfo{{Name: "mon.a"}, {Name: "mon.b"}, {Name: "mon.c"}}
	osd := func(id int, r *monapi.Report) (o monapi.OSDStatus) {
		o.ID, o.Run, o.Report = id, "now", r
		return o
	}
	client := func(host, version string, connected bool, silent time.Duration) monapi.ClientInfo {
		return monapi.ClientInfo{Name: "c", Program: monapi.Program{Kind: monapi.MountClient, Host: host, Version: version}, Connected: connected, LastContact: time.Now().Add(-silent)}
	}
	got := slices.Concat(
		monitorsBehind(mons, map[string]string{"mon.a": current + "+1", "mon.b": "0.7.0"}, current),
		osdsBehind([]monapi.OSDStatus{
			osd(0, &monapi.Report{Run: "now", Version: current}), osd(1, &monapi.Report{Run: "now", Version: "0.7.0"}),
			osd(2, &monapi.Report{Run: "before", Version: current}), osd(3, nil),
		}, false, current),
		clientsBehind([]monapi.ClientInfo{
			client("new", current, true, 0), client("old", "0.7.0", true, 0), client("stopped", "0.7.0", false, 0),
			client("refused", "0.6.0", false, 0), client("gone", "0.6.0", false, time.Hour),
		}, current))
	const want = "mon.b (0.7.0), mon.c (down), osd.1 (0.7.0), osd.2 (not reporting), osd.3 (not reporting), " +
		"mount c on host old (0.7.0), mount c on host refused (0.6.0)"
	if got := strings.Join(got, ", "); got != want {
		t.Errorf("behind: %s\nwant:   %s", got, want)
	}
}
