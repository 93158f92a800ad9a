package copynote

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

// Edit changes the attribute for a To, on a holder that is mounted.
func Edit(holder, to string, change func(value []byte) []byte) error {
	value := make([]byte, objstore.MaxXattr)
	n, err := unix.Lgetxattr(holder, Attr(to), value)
	if err != nil && !errors.Is(err, unix.ENODATA) {
		return &os.PathError{Op: "read the notes of copies in", Path: holder, Err: err}
	}
	if value = change(value[:max(n, 0)]); len(value) > 0 {
		err = unix.Lsetxattr(holder, Attr(to), value, 0)
	} else {
		err = unix.Lremovexattr(holder, Attr(to))
	}
	if err != nil && !errors.Is(err, unix.ENODATA) {
		return &os.PathError{Op: "write the notes of copies in", Path: holder, Err: err}
	}
	return nil
}
