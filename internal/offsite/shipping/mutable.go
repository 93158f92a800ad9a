package shipping

import (
	"context"
	"errors"

	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
)

// AttrStore is the part of a client that AnnounceCoverage uses.
type AttrStore interface {
	GetXattr(ctx context.Context, ino objstore.Ino, name string) ([]byte, error)
	Apply(ctx context.Context, c objstore.Change, p objstore.Promise) (objstore.Result, error)
}

func (o localOSD) GetXattr(ctx context.Context, ino objstore.Ino, name string) ([]byte, error) {
	return o.OSD.GetXattr(ctx, o.Map().Group(ino.Volume()), ino, name)
}

func (o localOSD) Apply(ctx context.Context, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	return o.OSD.Apply(ctx, o.Map().Group(c.Volume()), objstore.Request{}, c, p)
}

// AnnounceCoverage tells the store's clients whether mutable files are shipped if they stay on the OSDs.
func (s *Shipping) AnnounceCoverage(ctx context.Context, c AttrStore) error {
	root := objstore.VolumeRoot(objstore.RootVolume)
	_, err := c.GetXattr(ctx, root, mutable.UnshippedAttr)
	switch absent := errors.Is(err, objstore.NoAttr); {
	case absent && s.OmitsBodies():
		_, err = c.Apply(ctx, objstore.SetXattr{Ino: root, Name: mutable.UnshippedAttr, Value: []byte("1")}, objstore.Ordered)
	case absent:
		return nil
	case err == nil && s.Enabled() && !s.OmitsBodies():
		_, err = c.Apply(ctx, objstore.RemoveXattr{Ino: root, Name: mutable.UnshippedAttr}, objstore.Ordered)
	}
	return err
}
