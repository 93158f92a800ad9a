package engine

import (
	"context"
	"os"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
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

// BodyEntry returns the position of a small body, if the snapshot has it.
func (s Snapshot) BodyEntry(id objstore.ChunkID) (_ diskorder.Entry, ok bool, _ error) {
	loc, ok, err := s.locate(id)
	return diskorder.Entry{ID: id, Position: PositionOf(loc), Size: loc.Len}, ok, err
}

// EachVolume calls fn with each volume in which the layer writes or deletes a key.
func (l *Layer) EachVolume(fn func(objstore.VolumeID)) {
	last := objstore.MaxVolume + 1
	l.keys.Scan(func(key string, _ []byte) bool {
		if vol, ok := VolumeOfKey([]byte(key[:min(len(key), 4)])); ok && vol != last {
			last = vol
			fn(vol)
		}
		return true
	})
}
