package volume

import (
	"errors"

	"pillarbox/objstore"
)

// Stamp identifies one state of a volume. Equal stamps imply equal keys and small
// bodies, also in copies of a data directory. Different stamps imply nothing.
type Stamp = [16]byte

// ErrBodyFreed reports that a change later than a Catalog has removed a small body.
var ErrBodyFreed = errors.New("the body was removed after the snapshot")

// Catalog is a consistent snapshot of a store that is read one volume at a time.
// Its methods may be called concurrently and from each other's callbacks. An error
// from a callback ends the call and is returned.
type Catalog interface {
	// Volumes calls fn in ascending order for every volume that has keys.
	Volumes(fn func(id objstore.VolumeID, stamp Stamp) error) error
	// Keys calls fn in order with a volume's keys, without the bodies. Fn may keep them.
	Keys(vol objstore.VolumeID, fn func(Write) error) error
	// BodyIDs calls fn in order with a volume's small bodies, without reading them.
	BodyIDs(vol objstore.VolumeID, fn func(objstore.ChunkID) error) error
	// Body reads a small body. It fails with ErrBodyFreed if the body no longer exists,
	// and with objstore.NotFound if the snapshot does not list it.
	Body(id objstore.ChunkID) ([]byte, error)
}
