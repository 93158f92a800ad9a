package osd

import (
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// cleanupVolumes lists the volumes of a led group that may have unlinked inodes or
// freed chunks.
func (o *OSD) cleanupVolumes(pg uint32) ([]objstore.VolumeID, error) {
	return o.findVolumes(pg, volume.IsCleanupKey, true)
}

// findVolumes lists the volumes of a led group that may have a matching key. Indexed
// says that the cleanup index covers those keys. It holds the group's lock only to
// read the unflushed keys.
func (o *OSD) findVolumes(pg uint32, match func(key []byte) bool, indexed bool) ([]objstore.VolumeID, error) {
	g, err := o.replicas.Group(pg)
	if err != nil {
		return nil, err
	}
	search, err := g.SearchVolumes(match)
	if err != nil {
		return nil, err
	}
	return search.Finish(indexed)
}
