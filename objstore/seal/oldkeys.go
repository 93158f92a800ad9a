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
	if old, err := s.oldKey(ctx, ino); err != nil || old != nil {
		return old, err
	}
	return value, nil
}

// hasOldKey reports whether the key file opens a previous key. Such a file may mount the
// store, so that held mail stays readable, but must not wrap new keys.
func (s *Store) hasOldKey(ctx context.Context, top objstore.Ino) bool {
	old, _ := s.oldKey(ctx, top) // the caller reports the current key's error
	return old != nil
}

// oldKey returns a previous wrapped key that the key file opens, or nil.
func (s *Store) oldKey(ctx context.Context, ino objstore.Ino) ([]byte, error) {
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
			s.log.Warn("cannot decrypt a volume's key; using the previous one, which a hold has kept; check the key file", "volume", ino.Volume())
			return old, nil
		}
	}
	return nil, nil
}
