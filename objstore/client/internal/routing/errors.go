package routing

import (
	"context"
	"errors"
	"fmt"

	"pillarbox/objstore"
)

// ErrClosed ends the background work of a closed client.
var ErrClosed = fmt.Errorf("client closed: %w", objstore.Unavailable)

// KindOf returns the first kind in an error's chain, or 0.
func KindOf(err error) objstore.Kind {
	var k objstore.Kind
	errors.As(err, &k)
	return k
}

// Undecided reports whether a change has failed without a decision by the leader, so that it may
// have been applied. An OSD returns no other kind of error after it has applied a change of names.
func Undecided(err error) bool {
	if err != nil && KindOf(err) == 0 {
		return true
	}
	return errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.Elsewhere) || errors.Is(err, objstore.Fenced)
}

// GaveUp returns the error of an operation whose context has ended. It quotes the failures of
// the last round as text, so that callers see only the kind Unavailable.
func GaveUp(ctx context.Context, last []error) error {
	err := errors.Join(last...)
	if err == nil {
		return fmt.Errorf("%w: no OSD is up: %w", objstore.Unavailable, context.Cause(ctx))
	}
	return fmt.Errorf("%w: %w: %v", objstore.Unavailable, context.Cause(ctx), err)
}
