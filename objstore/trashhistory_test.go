package objstore

import (
	"testing"
	"time"
)

func TestTrashCompleteSince(t *testing.T) {
	const hour = 3600
	now, root, domain, account := time.Unix(1000*hour, 0), VolumeRoot(RootVolume), MakeIno(RootVolume, 5), VolumeRoot(7)
	for name, c := range map[string]struct {
		ended Ino // its trash was off until an hour ago
		holds Holds
		want  int64 // seconds ago
	}{
		"another account":  {ended: VolumeRoot(8), want: 24 * hour},
		"the account":      {ended: account, want: hour},
		"its domain":       {ended: domain, want: hour},
		"the store":        {ended: root, want: hour},
		"a later hold":     {ended: root, holds: Holds{{Since: 1000*hour - 60, Seconds: 99 * hour}}, want: hour},
		"an earlier hold":  {ended: root, holds: Holds{{Since: 950 * hour, Seconds: 99 * hour}}, want: 50*hour - 1},
		"a short hold":     {ended: root, holds: Holds{{Since: 950 * hour, Seconds: 2 * hour}}, want: 2*hour - 1},
		"a hold with ends": {ended: root, holds: Holds{{Since: 950 * hour, Until: 1001 * hour}}, want: 50*hour - 1},
	} {
		m := &Map{Trash: TrashRules{{Dir: root, Seconds: 24 * hour}}}
		m.TrashHistory.EndRetention(c.ended, 0, now.Add(-time.Hour))
		m.TrashHistory.EndRetention(c.ended, 12*time.Hour, now) // it must not hide the earlier gap
		if c.ended == VolumeRoot(8) && len(m.TrashHistory.Gaps) != 1 {
			t.Errorf("one directory has the gaps %v", m.TrashHistory.Gaps)
		}
		if got := now.Unix() - m.TrashCompleteSince([]Ino{account, domain}, c.holds, now)/int64(time.Second); got != c.want {
			t.Errorf("%s: complete for %d seconds, want %d", name, got, c.want)
		}
	}
}
