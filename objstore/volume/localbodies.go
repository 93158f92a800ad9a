package volume

import "pillarbox/objstore"

// sampleInodes is how many inodes EstimateLocalBodies reads in each range of numbers.
const sampleInodes = 128

// EstimateLocalBodies estimates the bytes of file data that are stored with a volume's metadata, before
// compression. No record has their sum. It samples ranges of inode numbers that shrink towards the newest,
// because those files are packed last. Each sample is one call of view.
func EstimateLocalBodies(view func(func(View) error) error, vol objstore.VolumeID) (uint64, error) {
	var next uint64
	if err := view(func(v View) (err error) { next, err = Next(v, vol); return err }); err != nil {
		return 0, err
	}
	local := func(_ *objstore.Attr, e objstore.Extent) bool {
		return e.Kind == objstore.Inline || e.Kind == objstore.Resident
	}
	total := 0.0
	for from := uint64(0); from < next; {
		to := from + max((next-from)/5, sampleInodes)
		var bytes uint64
		var last objstore.Ino
		err := view(func(v View) (err error) {
			last, _, err = selectExtents(v, objstore.MakeIno(vol, from), sampleInodes, local, func(f objstore.ColdFile) bool {
				for _, e := range f.Extents {
					bytes += uint64(e.Len)
				}
				return true
			})
			return err
		})
		if err != nil {
			return 0, err
		}
		if last == 0 { // the sample has reached the end
			return uint64(total) + bytes, nil
		}
		to = max(to, last.Local())
		total += float64(bytes) * float64(to-from) / float64(last.Local()-from)
		from = to
	}
	return uint64(total), nil
}
