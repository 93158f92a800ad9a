// Package fault classifies the errors of configuring, opening and mounting a
// store. Test for a class with errors.Is. Errors of file operations carry an
// objstore.Kind instead.
package fault

import (
	"errors"
	"fmt"

	"pillarbox/objstore"
)

// Class is a reason why a store cannot be used.
type Class string

// The classes.
const (
	Usage       Class = "invalid option"
	Mountpoint  Class = "unusable mount point"
	MountInUse  Class = "mount point in use, or not a Pillarbox mount"
	MountFailed Class = "mount failed"
	Locked      Class = "directory in use by another process"
	Newer       Class = "written by a newer version"
	Foreign     Class = "directory or credentials of something else"
	Damaged     Class = "store damaged"
	NotRunning  Class = "no process is running"
)

func (c Class) Error() string { return string(c) }

// Errorf returns an error of this class. The class adds nothing to its text.
func (c Class) Errorf(format string, args ...any) error {
	return &classified{c, fmt.Errorf(format, args...)}
}

type classified struct {
	class Class
	error
}

func (e *classified) Unwrap() []error { return []error{e.class, e.error} }

// Of returns the outermost class of err, or "" if it has none.
func Of(err error) (c Class) {
	errors.As(err, &c)
	return c
}

// Opening classifies an error from opening a store, unless it has a class.
func Opening(err error) error {
	switch {
	case Of(err) != "":
	case errors.Is(err, objstore.Corrupt):
		return &classified{Damaged, err}
	case errors.Is(err, objstore.Unsupported):
		return &classified{Newer, err}
	}
	return err
}
