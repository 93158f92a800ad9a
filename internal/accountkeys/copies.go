package accountkeys

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mountpoint"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/seal"
)

// CopiedAttrPrefix and a master key's ID name an attribute of the store's root. It holds
// the last time, in RFC 3339, at which CheckCopy saw that key in a copy of the key file.
const CopiedAttrPrefix = objstore.LocalAttrPrefix + "copied."

const maxCopySize = 1 << 20

// CheckCopy verifies that a copy has all keys of a key file, and records them in the store.
// It returns their number. It cannot tell where the contents of a pipe came from.
func CheckCopy(keyFile string, duplicate *os.File, point string) (int, error) {
	keys, err := seal.ReadKeys(keyFile)
	if err != nil {
		return 0, err
	}
	mount, err := mountpoint.OfStore(point)
	if err != nil {
		return 0, err
	}
	dir, _ := mount.Dir()
	if err := requireElsewhere(duplicate, keyFile, mount.Point, dir); err != nil {
		return 0, err
	}
	text, err := io.ReadAll(io.LimitReader(duplicate, maxCopySize))
	if err != nil {
		return 0, err
	}
	copied, err := seal.ParseKeys(text) // verifies each key against its ID
	if err != nil {
		return 0, fmt.Errorf("the copy is unusable: %w; copy %s again", err, keyFile)
	}
	for _, key := range keys.List() {
		if copied.Find(key.ID) == nil {
			return 0, fmt.Errorf("the copy lacks master key %s; copy %s again", key, keyFile)
		}
	}
	for _, key := range keys.List() {
		if err := setAttr(mount.Point, CopiedAttrPrefix+key.String(), []byte(time.Now().UTC().Format(time.RFC3339))); err != nil {
			return 0, err
		}
	}
	return len(keys.List()), nil
}

// requireElsewhere refuses a copy that would be lost together with one of the paths.
func requireElsewhere(duplicate *os.File, paths ...string) error {
	var own, other unix.Stat_t
	if err := unix.Fstat(int(duplicate.Fd()), &own); err != nil {
		return fmt.Errorf("%s: %w", duplicate.Name(), err)
	}
	for _, path := range paths {
		if err := unix.Stat(path, &other); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		if own.Mode&unix.S_IFMT == unix.S_IFREG && own.Dev == other.Dev {
			return fault.Usage.Errorf("the copy is on the same file system as %s; keep it off site, and pipe it into this command", path)
		}
	}
	return nil
}

// Uncopied returns the IDs of the keys that CheckCopy has not recorded in a mounted store.
func Uncopied(point string, keys *seal.MasterKeys) (ids []string, _ error) {
	for _, key := range keys.List() {
		if _, err := getAttr(point, CopiedAttrPrefix+key.String()); errors.Is(err, unix.ENODATA) {
			ids = append(ids, key.String())
		} else if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// LocationKey returns the master key that must wrap the key of a backup location or of shipped data:
// the newest with a checked copy, so that this copy still opens them after a rotation. Without a
// checked copy it returns the newest key. RootAttr reads an attribute of the store's root.
func LocationKey(keys *seal.MasterKeys, rootAttr func(name string) ([]byte, error)) (*seal.MasterKey, error) {
	if len(keys.List()) == 1 {
		return keys.Newest(), nil
	}
	for _, key := range keys.List() {
		_, err := rootAttr(CopiedAttrPrefix + key.String())
		if err == nil {
			return key, nil
		}
		if !errors.Is(err, unix.ENODATA) && !errors.Is(err, objstore.NoAttr) && !objstore.Gone(err) { // a new mirror has no root
			return nil, fmt.Errorf("find the checked copy of the key file: %w", err)
		}
	}
	return keys.Newest(), nil
}
