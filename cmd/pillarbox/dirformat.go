package main

import (
	"os"
	"path/filepath"
	"sync"

	"pillarbox/mon"
)

// indexedS3Format is added to the format in store.json or cluster.json when the
// directory's monitor holds S3 users in the indexed layout. In memory, formats
// are kept without it.
const indexedS3Format = 10

// savingFormat serializes writes of store.json, which the
// monitor may request at any time.
var savingFormat sync.Mutex

// storedFormat returns the format number to write in dir.
func storedFormat(dir string, format int) (int, error) {
	indexed, err := mon.HasIndexedS3(filepath.Join(dir, monDir))
	if indexed {
		format += indexedS3Format
	}
	return format, err
}

// baseFormat reverses storedFormat for formats up to newest.
func baseFormat(stored, newest int) int {
	if base := stored - indexedS3Format; base >= 1 && base <= newest {
		return base
	}
	return stored
}

// raiseFormat rewrites store.json with the format that the monitor now needs.
func (d *dataDir) raiseFormat() error {
	savingFormat.Lock()
	defer savingFormat.Unlock()
	b, err := os.ReadFile(d.file(storeFile))
	if err != nil {
		return err
	}
	info, err := parseStoreInfo(d.file(storeFile), b)
	if err != nil {
		return err
	}
	return d.saveInfoLocked(*info)
}
