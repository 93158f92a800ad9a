package shipping

import (
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// state is the restored metadata that an inventory reads.
type state interface {
	view(vol objstore.VolumeID, fn func(volume.View) error) error
	tree() objstore.Tree
}

// osdState has every volume.
type osdState struct{ o *osd.OSD }

func (s osdState) view(vol objstore.VolumeID, fn func(volume.View) error) error {
	return s.o.View(s.o.Map().Group(vol), fn)
}

func (s osdState) tree() objstore.Tree { return osd.LocalTree(s.o) }

// memoryState has one volume.
type memoryState struct{ keys volume.View }

func (s memoryState) view(_ objstore.VolumeID, fn func(volume.View) error) error { return fn(s.keys) }

func (s memoryState) tree() objstore.Tree { return volume.Tree{View: s.keys} }
