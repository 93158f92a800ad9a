package volume

import "pillarbox/objstore"

// IsCleanupKey reports whether a volume's key marks an unlinked inode or a freed chunk.
func IsCleanupKey(key []byte) bool {
	return len(key) > prefixLen && (key[prefixLen-1] == kOrphan || key[prefixLen-1] == kFreed)
}

// CleanupPrefixes returns, in order, the prefixes of a volume's cleanup keys.
func CleanupPrefixes(vol objstore.VolumeID) [][]byte {
	return [][]byte{appendPrefix(nil, vol, kFreed), appendPrefix(nil, vol, kOrphan)}
}
