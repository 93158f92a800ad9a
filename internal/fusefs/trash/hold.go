package trash

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// eachLive opens each regular file below the path. It fails if a name goes away meanwhile.
func (m *Mount) eachLive(ctx context.Context, fn func(*os.File) error) error {
	return filepath.WalkDir(m.Path, func(path string, e fs.DirEntry, err error) error {
		if path == m.Path && isMissing(err) {
			return nil
		}
		if err != nil || !e.Type().IsRegular() {
			return errors.Join(err, ctx.Err())
		}
		return m.inDir(filepath.Dir(path), func(dir *os.File) error {
			f, err := openAt(dir, e.Name(), unix.O_RDONLY, 0)
			if isMissing(err) && !isMessagePath(path) {
				return nil // a lock file, or a delivery in progress
			} else if err != nil {
				return err
			}
			return errors.Join(fn(f), f.Close(), ctx.Err())
		})
	})
}

func isMessagePath(path string) bool {
	return volume.IsMessage(filepath.Base(filepath.Dir(path)), filepath.Base(path))
}

// MarkHeld write-protects the existing messages below a held path. It returns the files
// that a hold cannot protect: mbox and mdbox files, and messages outside accounts.
func (m *Mount) MarkHeld(ctx context.Context, progress func()) (uncovered []string, _ error) {
	err := m.eachLive(ctx, func(f *os.File) error {
		progress()
		if isMessagePath(f.Name()) {
			if ino, _, err := lstat(f.Name()); err == nil && ino.Volume() == objstore.RootVolume {
				uncovered = append(uncovered, f.Name())
			}
			return errors.Join(os.NewSyscallError("setxattr", unix.Fsetxattr(int(f.Fd()), objstore.HeldAttr, []byte{1}, 0)), f.Sync())
		}
		head, err := io.ReadAll(io.LimitReader(f, 5))
		dir := filepath.Base(filepath.Dir(f.Name()))
		if string(head) == "From " && dir != "tmp" || dir == "storage" && strings.HasPrefix(filepath.Base(f.Name()), "m.") {
			uncovered = append(uncovered, f.Name())
		}
		return err
	})
	return uncovered, err
}
