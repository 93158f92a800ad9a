package trash

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// outageError means that an account became unavailable during the work on it.
type outageError struct{ error }

func (e outageError) Unwrap() error { return e.error }

// outageKinds are the errors of an outage: from the mount's process, and from system calls on the mount.
var outageKinds = []error{objstore.Unavailable, objstore.Fenced, unix.EAGAIN, unix.ESTALE, unix.EIO}

func isOutage(err error) bool {
	return slices.ContainsFunc(outageKinds, func(kind error) bool { return errors.Is(err, kind) })
}

// markOutage returns an outageError for the errors of an outage, and others unchanged.
func markOutage(err error) error {
	if isOutage(err) {
		return outageError{err}
	}
	return err
}

// skippedAccounts collects the unavailable accounts of a walk.
type skippedAccounts struct {
	paths       map[string]bool
	unread      []error
	interrupted []error
}

func (s *skippedAccounts) addUnread(top *merge.Dir, cause error) {
	s.paths[top.Path] = true
	s.unread = append(s.unread, fmt.Errorf("%q: %w", top.Path, cause))
}

// addInterrupted also keeps the directories above the account in the trash. The interrupted work
// may have released them, but the account's remaining entries need them for their paths.
func (s *skippedAccounts) addInterrupted(top *merge.Dir, cause error) {
	s.paths[top.Path] = true
	s.interrupted = append(s.interrupted, fmt.Errorf("%q: %w", top.Path, cause))
	for d := top.Parent; d != nil; d = d.Parent {
		d.Users++
	}
}

// err names every interrupted account, because a restore may have left it closed.
func (s *skippedAccounts) err() error {
	count := len(s.unread) + len(s.interrupted)
	if count == 0 {
		return nil
	}
	examples := s.interrupted
	if len(examples) == 0 {
		examples = s.unread[:1]
	}
	return fmt.Errorf("unavailable accounts were skipped (%d), such as %w", count, errors.Join(examples...))
}
