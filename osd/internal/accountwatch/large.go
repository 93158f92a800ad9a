package accountwatch

import (
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/replica"
)

const (
	// largePercent is the share of a disk from which health warns of one volume.
	largePercent = 25
	// keyBytes is the database space of one file, with an S3 record. It rounds up the figure in docs/reference/performance.md.
	keyBytes = 300
)

// LargeVolume is an account or a bucket whose metadata replica takes much of this OSD's disk.
type LargeVolume struct {
	Dir       objstore.Ino
	Percent   int
	KeyBytes  uint64 // estimated from the number of files, including those in the trash
	BodyBytes uint64 // of small bodies; estimated, and before compression
}

// Disks has the sizes of an OSD's disks. Database is 0 unless it is a separate one.
type Disks struct{ Data, Database uint64 }

// percent returns the volume's share of the disk on which it is largest.
func (d Disks) percent(v LargeVolume) int {
	share := func(bytes, disk uint64) int { return int(100 * float64(bytes) / float64(max(disk, 1))) }
	if d.Database == 0 {
		return share(v.KeyBytes+v.BodyBytes, d.Data)
	}
	return max(share(v.KeyBytes, d.Database), share(v.BodyBytes, d.Data))
}

// measure calls bodies only if the totals of the volume allow it to be large.
func (d Disks) measure(vol objstore.VolumeID, files, bytes uint64, bodies func() (uint64, error)) (v LargeVolume, large bool, err error) {
	v = LargeVolume{Dir: objstore.VolumeRoot(vol), KeyBytes: files * keyBytes, BodyBytes: bytes}
	if d.percent(v) < largePercent {
		return v, false, nil
	}
	if v.BodyBytes, err = bodies(); err != nil {
		return v, false, err
	}
	v.Percent = d.percent(v)
	return v, v.Percent >= largePercent, nil
}

// Large returns the volumes of the last check that take much of a disk.
func (w *Watcher) Large() []LargeVolume {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.large)
}

// checkSizes follows checkAccounts, which has loaded the summaries. A volume that it cannot measure keeps its
// previous result. Where every disk holds every volume, the warnings about full disks suffice.
func (w *Watcher) checkSizes() (large []LargeVolume) {
	if !w.Map().Spreads() {
		return nil
	}
	previous := w.Large()
	disks, err := w.Disks()
	if err != nil { // health reports the disk
		return previous
	}
	for _, g := range w.Replicas.Hosted() {
		volumes, _ := g.LoadAccounts(w.Pace) // checkAccounts has logged a failure
		view := func(fn func(volume.View) error) error {
			return w.Pace(func() error { return replica.ViewMember(g, fn) })
		}
		g.EachAccount(volumes, func(vol objstore.VolumeID, a replica.Account) {
			used := a.Usage.Used
			v, isLarge, err := disks.measure(vol, used.Files+a.Trash.Inodes, used.Bytes+a.Usage.TrashBytes, func() (uint64, error) { return volume.EstimateLocalBodies(view, vol) })
			if i := slices.IndexFunc(previous, func(p LargeVolume) bool { return p.Dir == v.Dir }); err != nil && i >= 0 {
				v, isLarge = previous[i], true
			}
			if isLarge && len(large) < maxListed {
				large = append(large, v)
			}
		})
	}
	return large
}
