package osd

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/coherence"
	"pillarbox/osd/internal/kvdb"
)

// Survey is what the database of a stopped OSD knows about the monitors' state.
type Survey struct {
	ID      int
	Map     *objstore.Map // the last one that the OSD saved
	Session uint64        // the highest session ID in chunk IDs and session records
}

// TakeSurvey reads all of a stopped OSD's database, and changes nothing. It ignores
// the WAL, and so the sessions of the last seconds. NotFound: the OSD has never run.
func TakeSurvey(ctx context.Context, dir string, log *slog.Logger) (*Survey, error) {
	return survey(dir, log, func(s *Survey, db *kvdb.Snapshot) error {
		err := db.Scan([]byte{keyChunk}, nil, func(key, _ []byte) error {
			if id, ok := parseChunkKey(key); ok {
				s.noteChunk(id)
			}
			return ctx.Err()
		})
		if err != nil {
			return err
		}
		groupPrefix := len(stateKey(0, nil))
		return db.Scan([]byte{keyState}, nil, func(key, value []byte) error {
			s.noteState(key[min(groupPrefix, len(key)):], value)
			return ctx.Err()
		})
	})
}

// SavedMap returns only the Map of TakeSurvey, and is faster.
func SavedMap(dir string, log *slog.Logger) (*objstore.Map, error) {
	s, err := survey(dir, log, func(*Survey, *kvdb.Snapshot) error { return nil })
	if err != nil {
		return nil, err
	}
	return s.Map, nil
}

func survey(dir string, log *slog.Logger, scan func(*Survey, *kvdb.Snapshot) error) (_ *Survey, err error) {
	empty := fmt.Errorf("%s holds no OSD: %w", dir, objstore.NotFound)
	if _, err := os.Stat(filepath.Join(dir, dbDir)); errors.Is(err, fs.ErrNotExist) {
		return nil, empty
	}
	db, err := kvdb.Open(kvdb.Options{Dir: filepath.Join(dir, dbDir), ReadOnly: true, Log: log})
	if err != nil {
		return nil, publicError(err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	state := db.Snapshot(db.Version())
	record, err := state.Get([]byte{keyStore})
	if err != nil {
		return nil, err
	}
	if record == nil {
		return nil, empty
	}
	s := &Survey{}
	if s.Map, s.ID, err = decodeStoreRecord(record); err != nil {
		return nil, err
	}
	return s, scan(s, state)
}

// noteState also reads extents, because they are the only trace of chunks in external pools.
func (s *Survey) noteState(key, value []byte) {
	switch {
	case len(key) >= 9 && (key[0] == resultPrefix || key[0] == coherence.SessionPrefix):
		if session := binary.BigEndian.Uint64(key[1:]); session <= objstore.MaxSession {
			s.Session = max(s.Session, session)
		}
	case volume.IsExtentKey(key):
		_ = volume.Delta{{Key: key, Value: value}}.Chunks(s.noteChunk) // one bad record must not prevent a rebuild
	}
}

func (s *Survey) noteChunk(id objstore.ChunkID) {
	if !id.Resident() || id.Sealed() { // the others have a counter in place of the session
		s.Session = max(s.Session, id.Session())
	}
}
