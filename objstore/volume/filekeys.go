package volume

import "pillarbox/objstore"

// IsExtentKey reports whether a key's record may hold extents.
func IsExtentKey(key []byte) bool {
	return len(key) >= inoKeyLen && (key[prefixLen-1] == kInode || key[prefixLen-1] == kRegion)
}

// ExtentPrefixes returns the prefixes of a volume's keys that IsExtentKey accepts.
func ExtentPrefixes(vol objstore.VolumeID) [][]byte {
	return [][]byte{appendPrefix(nil, vol, kInode), appendPrefix(nil, vol, kRegion)}
}
