package kvdb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// logHeaders checks the start of each value log and memtable log. It holds the ID of an
// encryption key, which is 0 and has no checksum. Badger does not open with any other.
func (d *dbFiles) logHeaders() error {
	paths, err := logFiles(d.dir)
	if err != nil {
		return err
	}
	for _, path := range paths {
		id, err := keyID(path)
		switch {
		case errors.Is(err, fs.ErrNotExist): // an open database has removed it
		case err != nil:
			return fmt.Errorf("check the database: %w", err)
		case id != 0:
			return &DatabaseError{path, 0, "its header names an encryption key"}
		}
	}
	return nil
}

func keyID(path string) (uint64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // read-only
	var id [8]byte
	if _, err := f.ReadAt(id[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	return binary.BigEndian.Uint64(id[:]), nil
}
