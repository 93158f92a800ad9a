package inotify

import (
	"math/bits"
	"sync/atomic"

	"pillarbox/objstore"
)

// Journal is the shared memory from which the next worker restores inotify watches.
// Later releases must keep the layout.
type Journal struct {
	heard atomic.Int64                             // Unix nanoseconds; no watch has missed an earlier event
	words atomic.Uint64                            // no word of used from this index on was ever written
	used  [objstore.MaxVolume/64 + 1]atomic.Uint64 // a bit for each volume of which the kernel may have an inode
}

// Add records that the kernel may have an inode of a volume.
func (w *Journal) Add(vol objstore.VolumeID) {
	word, bit := uint64(vol/64), uint64(1)<<(vol%64)
	if w.used[word].Load()&bit != 0 {
		return
	}
	for n := w.words.Load(); n <= word; n = w.words.Load() {
		w.words.CompareAndSwap(n, word+1)
	}
	w.used[word].Or(bit)
}

func (w *Journal) volumes() (vols []objstore.VolumeID) {
	for word := range int(w.words.Load()) {
		for set := w.used[word].Load(); set != 0; set &= set - 1 {
			vols = append(vols, objstore.VolumeID(word*64+bits.TrailingZeros64(set)))
		}
	}
	return vols
}
