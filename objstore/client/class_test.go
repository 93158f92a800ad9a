package client

import (
	"testing"

	"pillarbox/objstore"
)

func TestPoolSpaceOfClass(t *testing.T) {
	m, disks := &objstore.Map{Ratios: objstore.Ratios{Full: 1}}, map[int]objstore.Disk{}
	for id := range 6 {
		o, d := objstore.OSDInfo{ID: id, In: true, Weight: 1, Class: objstore.SSD}, objstore.Disk{Total: 1000, Free: 100}
		if id >= 3 {
			o.Weight, o.Class, d = 8, objstore.HDD, objstore.Disk{Total: 8000, Free: 6000}
		}
		m.OSDs, disks[id] = append(m.OSDs, o), d
	}
	for class, want := range map[objstore.DeviceClass][3]uint64{objstore.SSD: {1000, 100, 100}, objstore.HDD: {8000, 6000, 6000}} {
		total, free, avail := PoolSpace(m, &objstore.Pool{Size: 3, Class: class}, disks)
		if got := [3]uint64{total, free, avail}; got != want {
			t.Errorf("class %s: total, free and available are %v, want %v", class, got, want)
		}
	}
}
