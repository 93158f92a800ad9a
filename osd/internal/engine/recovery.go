package engine

import (
	"context"
	"encoding/binary"
	"os"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/internal/diskorder"
	"pillarbox/osd/internal/pace"
)

// Pace runs a step of local I/O, within the budget if ctx is paced; see pace.Do.
func (eng *Engine) Pace(ctx context.Context, step func() error) error {
	return pace.Do(ctx, eng.budget, step)
}

// TempFile creates a file without a name, unless the disk is full.
func (eng *Engine) TempFile() (*os.File, error) {
	if eng.full.free() <= 0 {
		return nil, ErrNoRoom
	}
	return os.OpenFile(eng.opt.Dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
}

// BodyEntry returns the location of a small body, if the snapshot has it.
func (s Snapshot) BodyEntry(id objstore.ChunkID) (_ diskorder.Entry, ok bool, _ error) {
	loc, ok, err := s.locate(id)
	e := diskorder.Entry{ID: id, Position: Record{id, loc}.Position(), Size: loc.Len}
	binary.BigEndian.PutUint32(e.Note[:], loc.Size<<8|uint32(loc.Form))
	return e, ok, err
}

// ReadBody reads a BodyEntry. It needs no lookup, which would cost a seek in a cold database.
func (eng *Engine) ReadBody(e diskorder.Entry) ([]byte, error) {
	note, body := binary.BigEndian.Uint32(e.Note[:]), make([]byte, e.Size)
	loc := chunkstore.Loc{Seg: uint32(e.Position >> 32), Off: uint32(e.Position) >> 12, Skip: uint16(e.Position % (1 << 12)), Len: e.Size, Form: chunkstore.Form(note), Size: note >> 8}
	return body, eng.ReadChunk(loc, e.ID, 0, body)
}
