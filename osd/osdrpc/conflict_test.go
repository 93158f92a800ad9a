package osdrpc

import (
	"errors"
	"fmt"
	"testing"

	"pillarbox/objstore"
)

func TestChunkConflictOnTheWire(t *testing.T) {
	conflict := fmt.Errorf("chunk 1: %w", objstore.ErrChunkConflict)
	if kind := objstore.Kind(failureToWire(conflict).GetKind()); kind != objstore.Unavailable {
		t.Errorf("older clients see %v", kind)
	}
	for sent, want := range map[error]bool{conflict: true, objstore.Unavailable: false, objstore.Exist: false} {
		if got := errFromWire(t.Context(), 0, errToWire(sent)); errors.Is(got, objstore.ErrChunkConflict) != want {
			t.Errorf("%v arrives as %#v", sent, got)
		}
	}
}
