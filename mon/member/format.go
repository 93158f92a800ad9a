package member

import (
	"path/filepath"

	"pillarbox/mon"
)

// MonDir is the subdirectory of a monitor's database.
const MonDir = "mon"

// indexedS3Format is added to the format in store.json or cluster.json when the
// directory's monitor holds S3 users in the indexed layout. In memory, formats
// are kept without it.
const indexedS3Format = 10

// StoredFormat returns the format number to write in dir.
func StoredFormat(dir string, format int) (int, error) {
	indexed, err := mon.HasIndexedS3(filepath.Join(dir, MonDir))
	if indexed {
		format += indexedS3Format
	}
	return format, err
}

// BaseFormat reverses StoredFormat for formats up to newest.
func BaseFormat(stored, newest int) int {
	if base := stored - indexedS3Format; base >= 1 && base <= newest {
		return base
	}
	return stored
}
