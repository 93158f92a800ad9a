package cachefs

import (
	"slices"
	"testing"

	"pillarbox/objstore"
)

func TestVolumeIndex(t *testing.T) {
	var x volumeIndex
	for vol := range objstore.VolumeID(4) {
		x.add(&file{ino: objstore.MakeIno(vol, 5)})
		x.add(&file{ino: objstore.MakeIno(vol, 6)})
	}
	for _, vol := range []objstore.VolumeID{1, 3, 9} { // from the middle, a moved one, an absent one
		x.remove(objstore.MakeIno(vol, 5))
		x.remove(objstore.MakeIno(vol, 6))
	}
	x.remove(objstore.MakeIno(2, 5))
	if got := slices.Sorted(slices.Values(x.list())); !slices.Equal(got, []objstore.VolumeID{0, 2}) {
		t.Errorf("volumes with open files: %v", got)
	}
	files := x.filesIn(func(vol objstore.VolumeID) bool { return vol >= 2 })
	if len(files) != 1 || files[0].ino != objstore.MakeIno(2, 6) {
		t.Errorf("selected files: %v", files)
	}
}

// BenchmarkVoidOneVolume releases an account on a host with 30,000 open files in 10,000 others.
func BenchmarkVoidOneVolume(b *testing.B) {
	fs := new(FS)
	fs.table.init()
	for i := range 30_000 {
		fs.tryAcquire(objstore.MakeIno(objstore.VolumeID(2+i/3), uint64(2+i%3)))
	}
	for b.Loop() {
		fs.Void(func(vol objstore.VolumeID) bool { return vol == 1 }, false)
	}
}
