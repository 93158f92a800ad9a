package mon

import (
	"testing"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func TestPreservedSince(t *testing.T) {
	const recorded, now = 100, 300
	mount := func(version string, connected bool, contact int64) []monapi.ClientInfo {
		return []monapi.ClientInfo{{Program: monapi.Program{Kind: monapi.MountClient, Version: version}, Connected: connected, LastContact: time.Unix(0, contact)}}
	}
	for name, c := range map[string]struct {
		since, want int64
		osd         string
		clients     []monapi.ClientInfo
	}{
		"all are current":          {since: recorded, want: recorded, osd: "0.8.0-dev", clients: mount("0.8.0", true, now)},
		"the upgrade has ended":    {want: now, osd: "0.8.0", clients: mount("0.7.0", false, 200)},
		"an old OSD":               {since: recorded, osd: "0.7.0"},
		"an old mount":             {since: recorded, clients: mount("0.7.0", true, now)},
		"an old mount was there":   {since: recorded, want: 200, clients: mount("0.7.0", false, 200)},
		"an old mount before that": {since: recorded, want: recorded, clients: mount("0.7.0", false, 50)},
	} {
		cm := &objstore.Map{OSDs: []objstore.OSDInfo{{Up: true}}, TrashHistory: objstore.TrashHistory{PreservedSince: c.since}}
		if got := preservedSince(cm, map[int]monapi.Report{0: {Version: c.osd}}, c.clients, time.Unix(0, now)); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestUpgradedSingleNodeRecordsItsStart(t *testing.T) {
	dir := t.TempDir()
	m := open(t, dir)
	_, err := m.Update(t.Context(), func(cm *objstore.Map) error { cm.TrashHistory = objstore.TrashHistory{}; return nil })
	must(t, err)
	must(t, m.Close())
	upgraded := time.Now().UnixNano()
	if since := mapOf(t, open(t, dir)).TrashHistory.PreservedSince; since < upgraded {
		t.Errorf("the store vouches for its mail since %d, but was upgraded at %d", since, upgraded)
	}
}
