// Package invariant reports violations of the invariants in ARCHITECTURE.md.
//
// Cheap checks always run, and fail the operation. The others depend on Enabled.
package invariant

import (
	"errors"
	"fmt"
)

// ErrViolated is wrapped by the error of every failed check.
var ErrViolated = errors.New("this is a bug in Pillarbox; please report it")

// Violated returns the error for the invariant with a number. If Enabled, it panics
// instead, so that no caller can take the violation for an injected fault.
func Violated(number int, format string, args ...any) error {
	err := fmt.Errorf("invariant %d is violated: %s: %w", number, fmt.Sprintf(format, args...), ErrViolated)
	if Enabled {
		panic(err)
	}
	return err
}
