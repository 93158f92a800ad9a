package seal_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// A reload creates a new Store over the same session.
func TestBodyIDsSurviveReload(t *testing.T) {
	mem, s, keys := encrypted(t)
	ino := create(t, newFS(t, s), "box", nil)
	seen := map[objstore.ChunkID]bool{}
	for _, bodies := range []int{1, 62, 63, 64, 200, 1} {
		worker, err := seal.New(base{mem, unlocked{}, 7}, keys, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		for range bodies {
			w := objstore.Write{Ino: ino, Size: 1, Extents: []objstore.Extent{{Len: 1, Kind: objstore.Resident, Data: []byte("x")}}}
			if _, err := worker.Apply(t.Context(), w, objstore.Committed); err != nil {
				t.Fatal(err)
			}
			extents, err := mem.Extents(t.Context(), ino, 0, 1)
			if err != nil || len(extents) != 1 {
				t.Fatalf("extents %v, %v", extents, err)
			}
			id := extents[0].Chunk
			if seen[id] || seal.MayBeReused(id) || !id.Resident() || !id.Sealed() {
				t.Fatalf("body %d has ID %v; used before: %t", len(seen), id, seen[id])
			}
			seen[id] = true
		}
	}
}

// writeOnce refuses a second put of a chunk.
type writeOnce struct {
	base
	stored map[objstore.ChunkID]bool
}

func (w writeOnce) PutChunk(ctx context.Context, id objstore.ChunkID, data []byte) error {
	if w.stored[id] {
		return objstore.ErrChunkConflict
	}
	w.stored[id] = true
	return w.base.PutChunk(ctx, id, data)
}

func TestRefusedChunkIsNotCached(t *testing.T) {
	mem, _, keys := encrypted(t)
	s, err := seal.New(writeOnce{base{mem, unlocked{}, 7}, map[objstore.ChunkID]bool{}}, keys, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	id, err := s.NewChunk(t.Context(), root, 0)
	if err != nil {
		t.Fatal(err)
	}
	first := marked(1000)
	if err := s.PutChunk(t.Context(), id, first); err != nil {
		t.Fatal(err)
	}
	if err := s.PutChunk(t.Context(), id, marked(2000)); !errors.Is(err, objstore.ErrChunkConflict) {
		t.Fatalf("second put: %v", err)
	}
	got := make([]byte, len(first))
	if err := s.ReadChunk(t.Context(), id, 0, got); err != nil || !bytes.Equal(got, first) {
		t.Fatalf("the first contents are lost: %v", err)
	}
}
