package volume

import (
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// Quota returns the limit of an account's top directory or of a domain. Unlike GetXattr it
// reads a single key, so a directory that does not exist has no limit.
func Quota(v View, dir objstore.Ino) (limit quota.Amount, _ error) {
	key := appendNameKey(nil, kXattr, dir, quota.Attr)
	val, err := v.Get(key)
	switch {
	case err != nil || val == nil:
	case len(val) == 0 || val[0] != recordV1:
		err = corrupt(key, "bad extended attribute")
	default:
		limit, err = quota.Decode(val[1:])
	}
	if err != nil {
		return limit, fmt.Errorf("quota of directory %v: %w", dir, err)
	}
	return limit, nil
}
