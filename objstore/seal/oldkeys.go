package seal

import (
	"context"
	"errors"
	"strings"

	"pillarbox/objstore"
)

// GetXattr implements objstore.Store. If a volume's key cannot be unwrapped, it returns
// an earlier value of KeyAttr that a hold has kept.
func (s *Store) GetXattr(ctx context.Context, ino objstore.Ino, name string) ([]byte, error) {
	value, err := s.Base.GetXattr(ctx, ino, name)
	if err != nil || name != KeyAttr || !s.HasKeys() {
		return value, err
	}
	if _, err := s.unwrap(ino.Volume(), value); err == nil || errors.Is(err, objstore.ErrKeyDestroyed) {
		return value, nil
	}
	names, err := s.Base.ListXattr(ctx, ino)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if !strings.HasPrefix(name, objstore.OldKeyAttrPrefix) {
			continue
		}
		old, err := s.Base.GetXattr(ctx, ino, name)
		if err != nil {
			return nil, err
		}
		if _, err := s.unwrap(ino.Volume(), old); err == nil {
			s.log.Warn("cannot decrypt the key of a held account; using its previous key", "volume", ino.Volume())
			return old, nil
		}
	}
	return value, nil
}
