package trash

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mountpoint"
	"pillarbox/objstore"
)

// MarkHeld write-protects the existing messages below a held path. It returns the files
// that a hold cannot protect: mbox and mdbox files, and messages outside accounts.
func (m *Mount) MarkHeld(ctx context.Context, progress func()) (uncovered []string, _ error) {
	w := liveWalk{Mount: m}
	// The mark on an account's top fails unless its leader enforces the hold.
	w.account = func(top *os.File) error { return errors.Join(markHeld(top), top.Sync()) }
	w.file = func(f *os.File) error {
		progress()
		if isMessagePath(f.Name()) {
			if ino, _, err := lstat(f.Name()); err == nil && ino.Volume() == objstore.RootVolume {
				uncovered = append(uncovered, f.Name())
				return nil
			}
			return markHeld(f)
		}
		head, err := io.ReadAll(io.LimitReader(f, 5))
		dir := filepath.Base(filepath.Dir(f.Name()))
		if string(head) == "From " && dir != "tmp" || dir == "storage" && strings.HasPrefix(filepath.Base(f.Name()), "m.") {
			uncovered = append(uncovered, f.Name())
		}
		return err
	}
	err := w.run(ctx, m.Path)
	return uncovered, err
}

func markHeld(f *os.File) error {
	if err := unix.Fsetxattr(int(f.Fd()), objstore.HeldAttr, []byte{1}, 0); err != nil {
		return &os.PathError{Op: "protect", Path: f.Name(), Err: err}
	}
	return nil
}

const noteRestored = "skipped held files that were restored before; to restore one again, give its path"

// withoutRestored leaves out the entries that a hold has kept after their restore.
func (r *restore) withoutRestored(ctx context.Context, vol objstore.VolumeID, files []*file) (rest []*file, _ error) {
	if len(files) == 0 {
		return nil, nil
	}
	top, err := r.source.Stat(ctx, objstore.VolumeRoot(vol))
	if err != nil {
		return nil, err
	}
	r.held = top.Held
	for _, f := range files {
		if f.Attr.HasXattr && f.path() != r.Path {
			was, err := r.source.WasRestored(ctx, f.TrashID)
			if err != nil && !errors.Is(err, mountpoint.ErrNotServed) { // an older mount has no holds
				return nil, err
			}
			if was {
				r.note(noteRestored)
				continue
			}
		}
		rest = append(rest, f)
	}
	return rest, nil
}

func (r *restore) markRestored(ctx context.Context, batch []*job) error {
	for _, j := range batch {
		if r.held && j.err == nil {
			if err := r.source.MarkRestored(ctx, j.TrashID); err != nil {
				return err
			}
		}
	}
	return nil
}
