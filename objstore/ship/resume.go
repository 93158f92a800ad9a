package ship

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// PartsDir, beside StateFile, has a note for each part with small bodies that an unfinished checkpoint
// has uploaded. Bodies never change, so the next checkpoint adopts those parts.
const PartsDir = "ship.parts"

// selective is a Source that can leave small bodies unread. It calls skip with each, in the order of their keys.
type selective interface {
	PictureExcept(ctx context.Context, begin func(from uint64) error, fn func(volume.Write) error, skip func(objstore.ChunkID) bool) error
}

// partNote is stored in an envelope, so that a torn one is ignored.
type partNote struct {
	Ref
	Keys [][]byte `json:"keys"` // of the bodies, sorted
}

func (w *partWriter) notePath(r Ref) string {
	return filepath.Join(w.s.opt.State.dir, PartsDir, path.Base(partName(0, r.Number, r.Index)))
}

// saveNote reports whether a later checkpoint can adopt a part.
func (w *partWriter) saveNote(r Ref, part volume.Delta) bool {
	n := partNote{Ref: r}
	for _, write := range part {
		if _, body := volume.ParseBodyKey(write.Key); !body || write.Value == nil {
			return false
		}
		n.Keys = append(n.Keys, write.Key)
	}
	slices.SortFunc(n.Keys, bytes.Compare)
	b, _ := json.Marshal(n) // never fails
	b, _, err := w.s.sealer.seal(PartsDir+w.s.opt.State.ID, b)
	if err = cmp.Or(err, os.MkdirAll(filepath.Dir(w.notePath(r)), 0o700), os.WriteFile(w.notePath(r), b, 0o600)); err != nil {
		w.s.log.Warn("cannot note the checkpoint's progress", "err", err)
	}
	return err == nil
}

func (w *partWriter) readNote(file string) (n partNote, ok bool) {
	b, err := os.ReadFile(file)
	if err == nil {
		b, _, err = w.s.sealer.open(PartsDir+w.s.opt.State.ID, b)
	}
	ok = err == nil && json.Unmarshal(b, &n) == nil && len(n.Keys) > 0
	return n, ok
}

// adoption merges the bodies of earlier parts with those of a snapshot.
type adoption struct {
	w     *partWriter
	notes []partNote // not reached yet, with only their first key, and in its order
	keys  [][]byte   // of the adopted parts, and not reached yet
}

// findParts selects the noted parts that the pool still has.
func (w *partWriter) findParts(ctx context.Context) (*adoption, error) {
	s, dir := w.s, filepath.Join(w.s.opt.State.dir, PartsDir)
	files, _ := os.ReadDir(dir) // without notes, everything is uploaded
	notes, err := fetchAll(ctx, files, func(ctx context.Context, f os.DirEntry) (none partNote, _ error) {
		n, ok := w.readNote(filepath.Join(dir, f.Name()))
		if !ok || n.Number <= w.p.published { // it could become garbage
			return none, nil
		}
		head := make([]byte, headSize)
		err := s.opt.Store.Get(ctx, partName(s.opt.State.Epoch, n.Number, n.Index), 0, head)
		if err == nil { // it may be truncated
			err = s.opt.Store.Get(ctx, partName(s.opt.State.Epoch, n.Number, n.Index), int64(n.Size-1), make([]byte, 1))
		}
		if unreadable(err) {
			return none, nil
		} else if err != nil || !bytes.HasSuffix(head, n.Salt) {
			return none, err
		}
		return partNote{n.Ref, [][]byte{n.Keys[0]}}, nil
	})
	notes = slices.DeleteFunc(notes, func(n partNote) bool { return n.Keys == nil })
	slices.SortFunc(notes, func(a, b partNote) int { return bytes.Compare(a.Keys[0], b.Keys[0]) })
	return &adoption{w: w, notes: notes}, err
}

// has reports whether an adopted part holds a body.
func (a *adoption) has(id objstore.ChunkID) bool {
	key := volume.BodyKey(id)
	for ; len(a.notes) > 0 && bytes.Compare(a.notes[0].Keys[0], key) <= 0; a.notes = a.notes[1:] {
		if n, ok := a.w.readNote(a.w.notePath(a.notes[0].Ref)); ok {
			a.w.endKeys()
			a.w.parts, a.keys = append(a.w.parts, &part{n.Ref, true}), append(a.keys, n.Keys...)
			slices.SortFunc(a.keys, bytes.Compare)
			a.keys = slices.CompactFunc(a.keys, bytes.Equal)
		}
	}
	i, found := slices.BinarySearchFunc(a.keys, key, bytes.Compare)
	if a.remove(i); found {
		a.keys = a.keys[1:]
	}
	return found
}

// remove deletes the next n bodies, which the snapshot lacks.
func (a *adoption) remove(n int) {
	for _, key := range a.keys[:n] {
		a.w.add(volume.Write{Key: key})
	}
	a.keys = a.keys[n:]
}

// Unfinished reports whether an object is a part of a later checkpoint than the manifest's.
func (f *Found) Unfinished(name string) bool {
	c := f.Manifest.Checkpoint
	return Is(name) && strings.HasPrefix(path.Base(name), "c") && name >= partName(c.Epoch, c.Number+1, 0)
}
