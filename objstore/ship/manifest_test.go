package ship

import (
	"errors"
	"maps"
	"testing"

	"pillarbox/objstore"
)

// TestInvalidManifestIsNotUploaded checks that a manifest without an open run
// does not replace the one that a rebuild needs.
func TestInvalidManifestIsNotUploaded(t *testing.T) {
	b := newBench(t)
	s := b.start()
	b.src.change()
	b.settle(s)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	invalid := *s.man
	invalid.Open = Run{}
	if err := s.sealer.putManifest(t.Context(), b.store, 1, &invalid); !errors.Is(err, objstore.Corrupt) {
		t.Errorf("upload of a manifest without a run: got %v, want %v", err, objstore.Corrupt)
	}
	got, _, err := rebuild(t.Context(), b.store, b.keys)
	if err != nil || !maps.Equal(got, b.src.state) {
		t.Errorf("rebuild: got %v, %v; want %v", got, err, b.src.state)
	}
}
