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

// QuotaUsage returns an account's usage as quotas count it, and its limit. NotFound.
func QuotaUsage(v View, vol objstore.VolumeID) (u quota.Usage, err error) {
	rec, err := loadUsage(v, vol)
	if err != nil {
		return u, err
	}
	u.Used.Files, u.Used.Bytes = rec.withoutTrash()
	u.TrashBytes = rec.trash.bytes
	if index := uint64(rec.indexBlocks) * blockSize; index <= u.Used.Bytes { // fsck repairs a larger sum
		u.Used.Bytes, u.SearchIndexBytes = u.Used.Bytes-index, index
	}
	u.Limit, err = Quota(v, objstore.VolumeRoot(vol))
	return u, err
}
