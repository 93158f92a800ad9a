package osd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/osd/internal/kvdb"
	"pillarbox/osd/wal"
)

// Names in the OSD's directory.
const (
	dbDir     = "db"
	walDir    = "wal"
	chunksDir = "chunks"

	// quarantinePrefix starts the name of a directory with the files of a damaged
	// database. Only the admin removes it.
	quarantinePrefix = "damaged-"
)

// DatabaseError says that a file of the database is damaged.
type DatabaseError struct {
	File   string
	Offset int64 // negative: unknown
	Why    string
}

func (e *DatabaseError) Error() string { return (*kvdb.DatabaseError)(e).Error() }

// Unwrap makes errors.Is(err, objstore.Corrupt) hold.
func (e *DatabaseError) Unwrap() error { return objstore.Corrupt }

// publicError converts the database's own error for damage, and returns others as they are.
func publicError(err error) error {
	if damage, ok := errors.AsType[*kvdb.DatabaseError](err); ok {
		return (*DatabaseError)(damage)
	}
	return err
}

// MetadataDamage returns the damage to the database or the write-ahead log that err
// reports, or nil.
func MetadataDamage(err error) error {
	if failure, ok := errors.AsType[*kvdb.Failure](err); ok {
		err = failure.Cause
	}
	if damage, ok := errors.AsType[*DatabaseError](publicError(err)); ok {
		return damage
	}
	if damage, ok := errors.AsType[*wal.CorruptError](err); ok {
		return damage
	}
	return nil
}

// AwaitDamage returns the damage that the open database meets, or nil when ctx ends.
func (o *OSD) AwaitDamage(ctx context.Context) error {
	select {
	case <-o.db.Failed():
		if damage := MetadataDamage(o.db.Err()); damage != nil {
			return damage
		}
		<-ctx.Done()
	case <-ctx.Done():
	}
	return nil
}

// watchDatabase stops all groups when the database fails. Reads fail from the first
// moment on; this makes the groups give up their leadership, and health report it.
func (o *OSD) watchDatabase(ctx context.Context) {
	select {
	case <-o.db.Failed():
		o.flushMu.Lock()
		defer o.flushMu.Unlock()
		if o.flushErr == nil {
			o.fail(o.db.Err())
		}
	case <-ctx.Done():
	}
}

// Quarantined lists the directories in which an OSD keeps damaged databases.
func Quarantined(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), quarantinePrefix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// newQuarantine creates a directory for a damaged database, and records the damage in it.
func newQuarantine(dir string, damage error) (string, error) {
	for n := 1; ; n++ {
		path := filepath.Join(dir, fmt.Sprint(quarantinePrefix, n))
		err := os.Mkdir(path, 0o700)
		if errors.Is(err, os.ErrExist) {
			continue
		}
		if err != nil {
			return "", err
		}
		return path, errors.Join(durable.Replace(filepath.Join(path, "cause.txt"), []byte(damage.Error()+"\n")), durable.SyncDir(dir))
	}
}
