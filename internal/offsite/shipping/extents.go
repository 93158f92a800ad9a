package shipping

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// scanPage is how many inodes a scan reads while it holds a group's lock.
const scanPage = 256

// Viewer calls fn with the keys of a volume.
type Viewer func(vol objstore.VolumeID, fn func(volume.View) error) error

// ViewerOf reads an OSD that has every placement group.
func ViewerOf(o *osd.OSD) Viewer {
	return func(vol objstore.VolumeID, fn func(volume.View) error) error { return o.View(o.Map().Group(vol), fn) }
}

// VolumesOf lists the volumes of an OSD that has every placement group.
func VolumesOf(o *osd.OSD) (all []objstore.VolumeID, _ error) {
	for pg := range uint32(o.Groups()) {
		err := o.View(pg, func(v volume.View) error {
			vols, err := volume.Volumes(v)
			all = append(all, vols...)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// EachExtent visits the extents of a volume that refer to chunks, file by file. It includes the trash.
func EachExtent(ctx context.Context, view Viewer, vol objstore.VolumeID, visit func(volume.View, *objstore.Attr, objstore.Extent)) error {
	var last objstore.Ino
	for after := objstore.MakeIno(vol, 0); ; after = last {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		err := view(vol, func(v volume.View) (err error) {
			// SelectExtents limits the extents that it selects, but not those that it offers.
			offer := func(file *objstore.Attr, e objstore.Extent) bool { visit(v, file, e); return false }
			last, _, err = volume.SelectExtents(v, after, scanPage, offer, func(objstore.ColdFile) bool { return true })
			return err
		})
		if err != nil || last == 0 {
			return err
		}
	}
}
