package failure

import (
	"testing"
	"time"

	"pillarbox/mon/internal/status"
	"pillarbox/objstore"
)

func TestFullServer(t *testing.T) {
	compressed := &status.SpaceReport{Counted: true, Pools: map[int]objstore.PoolSpace{0: {Logical: 1000, Stored: 100}}}
	for _, c := range []struct {
		name           string
		full           status.Report
		otherFree      uint64
		trash          status.TrashReport
		keep, bypassed bool
	}{
		{"too little trash", status.Report{Free: 10}, 500, status.TrashReport{Bytes: 20}, true, true},
		{"enough trash", status.Report{Free: 10}, 500, status.TrashReport{Bytes: 100}, false, true},
		{"held trash", status.Report{Free: 10}, 500, status.TrashReport{Bytes: 100, HeldBytes: 90}, true, true},
		{"compressed trash", status.Report{Free: 10, Groups: 32, Space: compressed}, 500, status.TrashReport{Bytes: 100}, true, true},
		{"a full database device", status.Report{Free: 500, DBTotal: 100}, 500, status.TrashReport{Bytes: 400}, true, true},
		{"above the backfillfull ratio", status.Report{Free: 99}, 500, status.TrashReport{Bytes: 20}, false, false},
		{"both servers are full", status.Report{Free: 10}, 10, status.TrashReport{}, true, false},
	} {
		c.full.Total, c.full.Latency = 1000, &status.LatencyReport{}
		reports := map[int]status.Report{0: {Total: 1000, Free: c.otherFree, Trash: c.trash, Latency: c.full.Latency}, 1: c.full, 2: {Latency: c.full.Latency}}
		cm, judge := twoServers(), Judge{}
		for round := range 2 {
			if v := judge.Decide(time.Now(), cm, reports, nil); v != nil {
				if err := v.Apply(cm, time.Now()); err != nil {
					t.Fatal(err)
				}
			}
			if cm.OSDs[1].KeepTrash != c.keep {
				t.Errorf("%s: KeepTrash is %t in round %d", c.name, !c.keep, round)
			}
		}
		if cm.Bypassed(1) != c.bypassed {
			t.Errorf("%s: Bypassed is %t", c.name, !c.bypassed)
		}
	}
}
