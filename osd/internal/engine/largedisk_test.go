package engine

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// interleave stores one body for each of some accounts, on several occasions.
func interleave(t *testing.T, s *store, accounts, rounds int) map[objstore.ChunkID][]byte {
	bodies, rnd := map[objstore.ChunkID][]byte{}, rand.NewChaCha8([32]byte{})
	for round := range rounds {
		var d volume.Delta
		for vol := range accounts {
			id, body := bodyID(objstore.VolumeID(vol+1), round+1), make([]byte, 3000)
			_, _ = rnd.Read(body) // never fails
			bodies[id], d = body, append(d, volume.Write{Key: volume.BodyKey(id), Value: body})
		}
		require(t, cmp.Or(s.commit(d), s.eng.Flush(t.Context())))
	}
	return bodies
}

func TestDiskOrderNeverSeeksBack(t *testing.T) {
	s := newStore(t, 1)
	bodies, from := interleave(t, s, 50, 5), uint64(0)
	for err := io.EOF; err != nil; { // each walk is interrupted after two windows
		batches := 0
		err = s.eng.InDiskOrder(t.Context(), objstore.ChunkID{}, from, 30, func(batch []Record, left int) error {
			if left != len(bodies) || s.eng.heldBefore(math.MaxUint64) {
				t.Fatalf("%d of %d chunks are left, or a snapshot is held", left, len(bodies))
			}
			for _, r := range batch {
				if r.Position() < from || bodies[r.ID] == nil {
					t.Fatalf("%v is out of order or repeated", r)
				}
				delete(bodies, r.ID)
				from = r.Position() + 1
			}
			if batches++; batches == 2 {
				return io.EOF
			}
			return nil
		})
		if !errors.Is(err, io.EOF) {
			require(t, err)
		}
	}
	if len(bodies) > 0 {
		t.Errorf("%d chunks were not visited", len(bodies))
	}
}

func TestErasureMovesNoLiveBody(t *testing.T) {
	s := newStore(t, 1)
	bodies, deleted := interleave(t, s, 50, 5), volume.Delta{}
	gone := func(id objstore.ChunkID) bool { return id.Ino.Volume()%10/2 == 1 } // pairs of neighbours
	for id := range bodies {
		if gone(id) {
			deleted = append(deleted, volume.Write{Key: volume.BodyKey(id)})
		}
	}
	require(t, cmp.Or(s.commit(deleted), s.eng.Flush(t.Context())))
	zones := maps.Clone(s.eng.zones.zones)
	if require(t, cmp.Or(s.eng.erase(t.Context()), s.cutPower())); !maps.Equal(zones, s.eng.zones.zones) {
		t.Errorf("the zones went from %v to %v", zones, s.eng.zones.zones)
	}
	var stored []byte
	segments, _ := filepath.Glob(filepath.Join(s.eng.opt.Dir, chunksDir, "*"))
	for _, name := range segments {
		data, err := os.ReadFile(name)
		require(t, err)
		stored = append(stored, data...)
	}
	for id, body := range bodies {
		got, err := s.eng.base.Body(id)
		remains := bytes.Contains(stored, body[:8]) || bytes.Contains(stored, body[len(body)-8:])
		if require(t, err); remains == gone(id) || !gone(id) && !bytes.Equal(got, body) {
			t.Errorf("%v: deleted %v, on the disk %v, %d bytes read", id, gone(id), remains, len(got))
		}
	}
}
