package kvdb

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"unsafe"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"golang.org/x/sys/unix"
)

// Verify reads the manifest and every table from the disk, and fails the database if
// one is damaged or unreadable. It calls done with the size of each table, and stops if that fails.
// The caller must not close the database meanwhile.
func (d *DB) Verify(pace Pacer, done func(bytes int) error) error {
	if err := d.Err(); err != nil {
		return err
	}
	files := &dbFiles{dir: d.badger.Opts().Dir}
	if err := d.failIfDamaged(cmp.Or(files.keyRegistry(), files.logHeaders())); err != nil {
		return err
	}
	var ids []uint64
	d.tables.eachLevel(func(_ int, tables []*table.Table) {
		for _, t := range tables {
			ids = append(ids, t.ID())
		}
	})
	for _, id := range ids {
		// One at a time, so that a slow scrub does not keep the space of compacted tables.
		held, _ := d.tables.hold(func(t *table.Table) bool { return t.ID() == id })
		if len(held) == 0 {
			continue // its compaction has verified it
		}
		size := int(held[0].Size())
		_, err := verifyFile(table.NewFilename(id, files.dir), pace)
		release(held)
		if err = d.failIfDamaged(err); err == nil {
			err = done(size)
		}
		if err != nil {
			return err
		}
	}
	return d.failIfDamaged(d.verifyManifest(files))
}

// verifyManifest checks that the next start can read the whole manifest. Badger takes a
// record with a damaged length for the end of the file.
func (d *DB) verifyManifest(files *dbFiles) error {
	lock := manifestLock.in(*dbManifest.in(unsafe.Pointer(d.badger)))
	lock.Lock() // no record is half appended
	defer lock.Unlock()
	path := filepath.Join(files.dir, badger.ManifestFilename)
	switch _, err := files.manifest(); {
	case errors.Is(err, fs.ErrNotExist):
		return &DatabaseError{path, -1, "it is missing"}
	case err == nil && files.manifestEnd >= 0:
		return &DatabaseError{path, files.manifestEnd, "a record is truncated"}
	default:
		return err
	}
}

func (d *DB) failIfDamaged(err error) error {
	if _, damaged := errors.AsType[*DatabaseError](err); damaged || errors.Is(err, unix.EIO) {
		return d.fail(err)
	}
	return err
}

// VerifiedAtOpen reports whether Open has read all tables whole.
func (d *DB) VerifiedAtOpen() bool { return !d.found.partial }
