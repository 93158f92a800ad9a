package volume

import "pillarbox/objstore"

// SkipNumbers returns the writes that advance a volume's next number by n, so that the
// numbers in between are never allocated. A volume that does not exist needs none.
func SkipNumbers(v View, vol objstore.VolumeID, n uint64) (Delta, error) {
	rec, ok, err := loadVolume(v, vol, make([]byte, 0, prefixLen))
	if err != nil || !ok {
		return nil, err
	}
	rec.next += n
	return Delta{{Key: appendPrefix(nil, vol, kVolume), Value: rec.appendTo(nil)}}, nil
}
