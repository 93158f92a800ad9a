package mailstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"pillarbox/cachefs"
	"pillarbox/objstore"
)

var (
	// ErrTemporary matches every failure that time or an administrator can resolve:
	// an outage, a full store, a missing key, damaged data, an ended context or a
	// closed Store. A mail server must defer the message, not bounce it.
	ErrTemporary = errors.New("temporary failure")

	// ErrNoKey reports that the key file is absent or lacks the master key that an
	// account needs. Such an error also matches ErrTemporary.
	ErrNoKey = errors.New("encryption key not available")

	// ErrLost reports that an outage discarded changes before they were durable.
	// Repeat the changes; calling Sync again does not restore them. Such an error
	// also matches ErrTemporary.
	ErrLost = errors.New("unsynced changes were lost")
)

// failure is an error in the terms of this package. It keeps the text of its cause
// but not the error values of the lower layers, which are not part of this API.
type failure struct {
	text    string
	matches []error
}

func (f *failure) Error() string   { return f.text }
func (f *failure) Unwrap() []error { return f.matches }

func invalid(reason string) error {
	return &failure{"invalid argument: " + reason, []error{fs.ErrInvalid, syscall.EINVAL}}
}

func denied(reason string) error {
	return &failure{"permission denied: " + reason, []error{syscall.EPERM}}
}

// temporaryCauses are the causes that a temporary error also matches.
var temporaryCauses = []struct{ cause, match error }{
	{objstore.NoKey, ErrNoKey},
	{cachefs.ErrLost, ErrLost},
	{objstore.NoSpace, syscall.ENOSPC},
	{objstore.Quota, syscall.EDQUOT},
	{objstore.Corrupt, syscall.EIO},
	{context.Canceled, context.Canceled},
	{context.DeadlineExceeded, context.DeadlineExceeded},
	{fs.ErrClosed, fs.ErrClosed},
}

func temporary(err error) error {
	if errors.Is(err, ErrTemporary) {
		return err
	}
	f := &failure{fmt.Sprintf("%v: %v", ErrTemporary, err), []error{ErrTemporary}}
	for _, c := range temporaryCauses {
		if errors.Is(err, c.cause) {
			f.matches = append(f.matches, c.match)
		}
	}
	return f
}

// permanentKinds become bare errno values, which os.IsNotExist and its relatives require.
var permanentKinds = map[objstore.Kind]syscall.Errno{
	objstore.NotFound:     syscall.ENOENT,
	objstore.Stale:        syscall.ENOENT,
	objstore.Exist:        syscall.EEXIST,
	objstore.NotDir:       syscall.ENOTDIR,
	objstore.IsDir:        syscall.EISDIR,
	objstore.NotEmpty:     syscall.ENOTEMPTY,
	objstore.CrossVolume:  syscall.EXDEV,
	objstore.NameTooLong:  syscall.ENAMETOOLONG,
	objstore.NoAttr:       syscall.ENODATA,
	objstore.TooManyLinks: syscall.EMLINK,
	objstore.TooBig:       syscall.EFBIG,
}

// uncertain reports whether a request failed in an outage, and may have taken effect.
func uncertain(err error) bool {
	return errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.Fenced)
}

// classify translates an error of the lower layers. An unknown error is temporary,
// so that it never bounces mail.
func classify(err error) error {
	var kind objstore.Kind
	errors.As(err, &kind)
	if errors.Is(err, ErrTemporary) || uncertain(err) {
		return temporary(err) // even if a single attempt failed for another reason
	}
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	if errno, ok := permanentKinds[kind]; ok {
		return errno
	}
	switch {
	case kind == objstore.Invalid:
		return &failure{err.Error(), []error{fs.ErrInvalid, syscall.EINVAL}}
	case kind == objstore.NotPermitted, errors.Is(err, objstore.ErrKeyDestroyed):
		return &failure{err.Error(), []error{syscall.EPERM}}
	}
	return temporary(err)
}

// dataError classifies a failure to read or write a file's contents. The name was
// valid, so "not found" or "not permitted" describes a pool or a lost lease instead.
func dataError(err error) error {
	if err == nil || errors.Is(err, objstore.ErrKeyDestroyed) {
		return err
	}
	return temporary(err)
}

// inputError is an error of the program's own reader. It is returned unchanged.
type inputError struct{ error }

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	if in, ok := err.(inputError); ok {
		return &fs.PathError{Op: op, Path: name, Err: in.error}
	}
	return &fs.PathError{Op: op, Path: name, Err: classify(err)}
}
