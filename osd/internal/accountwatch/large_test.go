package accountwatch

import "testing"

func TestLargeVolumes(t *testing.T) {
	const disk = 1000 * keyBytes
	for name, c := range map[string]struct {
		disks               Disks
		files, bytes, local uint64
		percent             int // 0: not large
		sampled             bool
	}{
		"small":                {Disks{Data: disk}, 100, disk / 10, 0, 0, false},
		"spread":               {Disks{Data: disk}, 100, 9 * disk, 0, 0, true},
		"not spread":           {Disks{Data: disk}, 100, disk / 5, disk / 5, 30, true},
		"many keys":            {Disks{Data: disk}, 250, 0, 0, 25, true},
		"small database disk":  {Disks{Data: 100 * disk, Database: disk}, 500, disk, disk, 50, true},
		"bodies on large disk": {Disks{Data: 100 * disk, Database: disk}, 100, disk, disk, 0, false},
	} {
		sampled := false
		v, large, err := c.disks.measure(1, c.files, c.bytes, func() (uint64, error) { sampled = true; return c.local, nil })
		if err != nil || large != (c.percent > 0) || large && v.Percent != c.percent || sampled != c.sampled {
			t.Errorf("%s: %+v, large %t, sampled %t: %v", name, v, large, sampled, err)
		}
	}
}
