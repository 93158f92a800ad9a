package cachefs

import (
	"context"
	"errors"

	"pillarbox/objstore"
)

// Encrypted reports whether the file contents of a volume are encrypted, even if
// this host lacks the key.
func (fs *FS) Encrypted(ctx context.Context, vol objstore.VolumeID) (bool, error) {
	s, ok := fs.store.(interface {
		Sealed(ctx context.Context, vol objstore.VolumeID) (bool, error)
	})
	if !ok {
		return false, nil
	}
	encrypted, err := s.Sealed(ctx, vol)
	if errors.Is(err, objstore.NoKey) {
		return true, nil
	}
	return encrypted, err
}
