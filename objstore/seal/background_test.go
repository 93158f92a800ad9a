package seal_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"log/slog"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

// metered counts the requests that reach the store.
type metered struct {
	seal.Base
	chunkBytes, keyReads int
}

func (m *metered) ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	m.chunkBytes += len(p)
	return m.Base.ReadChunk(ctx, id, off, p)
}

func (m *metered) GetXattr(ctx context.Context, ino objstore.Ino, name string) ([]byte, error) {
	m.keyReads++
	return m.Base.GetXattr(ctx, ino, name)
}

// TestPackWithGivenKey reads two adjacent messages of a pack as a tiering worker would.
func TestPackWithGivenKey(t *testing.T) {
	_, first, keyFile := encrypted(t)
	wrapped, err := first.GetXattr(t.Context(), objstore.VolumeRoot(0), seal.KeyAttr)
	if err != nil {
		t.Fatal(err)
	}
	for i, wrapped := range [][]byte{wrapped, nil} {
		below := &metered{Base: first.Base}
		s, err := seal.New(below, keyFile, slog.Default())
		if err != nil {
			t.Fatal(err)
		}
		key, err := s.OpenKey(0, wrapped)
		if err != nil {
			t.Fatal(err)
		}
		ctx, pack, got := key.Use(t.Context()), make([]byte, 1<<20), make([]byte, 5000)
		rand.Read(pack)
		id := objstore.ChunkID{Ino: objstore.PackIno(0), Index: objstore.PackIndex(200, len(pack)), Version: objstore.PooledVersion(1, 1, uint64(i+1))}
		if err := s.PutChunk(ctx, id, pack); err != nil {
			t.Fatal(err)
		}
		for _, off := range []uint32{200_000, 205_000} {
			if err := s.ReadChunk(ctx, id, off, got); err != nil || !bytes.Equal(got, pack[off:off+5000]) {
				t.Fatalf("read at %d: wrong bytes, or %v", off, err)
			}
		}
		if below.chunkBytes > 70_000 || below.keyReads != 0 {
			t.Errorf("fetched %d bytes for one frame, and read the key %d times", below.chunkBytes, below.keyReads)
		}
		if _, err := s.Sealed(t.Context(), 0); err != nil || below.keyReads != 1 {
			t.Errorf("the given key was cached, or %v", err)
		}
	}
}
