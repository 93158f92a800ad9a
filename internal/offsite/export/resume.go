package export

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/mutable"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
)

// partialPrefix begins the partial files that release 0.6 leaves after an interruption.
const partialPrefix = ".temp.pillarbox-part."

// earlier has what an interrupted run has copied, and this one has not reached.
type earlier struct {
	files map[string]string // paths, by identity
	dirs  map[string]bool
}

// identity is a file's path, except that a message keeps it when its flags change.
func identity(path string) string {
	dir, name := filepath.Dir(path), filepath.Base(path)
	if maildir.IsMessage(filepath.Base(dir), name) {
		return filepath.Dir(dir) + "//" + maildir.UniqueName(name)
	}
	return path
}

// findEarlier also removes the partial files, while checkLock passes.
func findEarlier(to Target, checkLock func() error) (earlier, error) {
	found := earlier{map[string]string{}, map[string]bool{}}
	return found, filepath.WalkDir(to.Dir, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || path == to.Dir || path == to.mark() || e.Name() == lockfile.AccountName:
			return err
		case e.IsDir():
			found.dirs[path] = true
		case found.files[identity(path)] != "" || strings.HasPrefix(e.Name(), partialPrefix) || strings.HasPrefix(e.Name(), mutable.ImportPrefix): // two messages can share a name
			return removeWhileLocked(path, checkLock)
		default:
			found.files[identity(path)] = path
		}
		return nil
	})
}

func removeWhileLocked(path string, checkLock func() error) error {
	if err := checkLock(); err != nil {
		return err
	}
	return errors.Join(os.Remove(path), durable.SyncDir(filepath.Dir(path)))
}

// reuse reports whether an earlier copy of a file is now at path. It removes an outdated one.
func (e earlier) reuse(path string, a objstore.Attr) (bool, error) {
	old := e.files[identity(path)]
	if old == "" {
		return false, nil
	}
	delete(e.files, identity(path))
	copied, err := onmount.Lstat(old)
	switch {
	case err != nil:
		return false, err
	case !a.IsRegular() || !copied.IsRegular() || !mailmerge.LooksAlike(copied, a):
		return false, os.Remove(old)
	case old != path:
		return true, errors.Join(os.Rename(old, path), durable.SyncDir(filepath.Dir(old)))
	}
	return true, nil
}
