package kvdb

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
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

// lastValueLog checks the only value log that Badger replays. The database must be closed:
// a record that is half written to the disk can look like one with an invalid length.
func (d *dbFiles) lastValueLog() error {
	paths, err := filesIn(d.dir, ".vlog")
	if len(paths) == 0 {
		return err
	}
	l, err := readTableLog(paths[len(paths)-1]) // both kinds of log have the same records
	return cmp.Or(err, l.fatal)
}

// lengthsOverflow reports whether a record's header makes Badger fail or panic. Badger takes
// any other damaged record for the end of the log.
func lengthsOverflow(record []byte) bool {
	header := bytes.NewReader(record[min(2, len(record)):])
	var fields [3]uint64 // the lengths of the key and the value, and the expiry
	for i := range fields {
		var err error
		if fields[i], err = binary.ReadUvarint(header); err != nil {
			return !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF)
		}
	}
	key, value := uint32(fields[0]), uint32(fields[1])
	return key <= 1<<16 && value > math.MaxUint32-key
}
