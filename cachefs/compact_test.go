package cachefs

import (
	"math/rand"
	"slices"
	"testing"

	"pillarbox/objstore"
)

const page = 4096

// stored returns the size of all chunks in the data pool.
func (b *bench) stored() (n int) {
	b.store.Tamper(func(bodies map[objstore.ChunkID][]byte) {
		for _, body := range bodies {
			n += len(body)
		}
	})
	return n
}

func (b *bench) sync(h *Handle) {
	b.Helper()
	if err := h.Fsync(b.ctx); err != nil {
		b.Fatal(err)
	}
}

func TestOverwritesUseBoundedSpace(t *testing.T) {
	const size = 2 * objstore.ChunkSize
	for _, c := range []struct{ piece, perSync, syncs, limit int }{{page, 1, 1000, 4}, {page, 16, 100, 4}, {64 * page, 1, 500, 5}, {256 * page, 1, 200, 8}} {
		b, r := newFS(t, Options{}), rand.New(rand.NewSource(1))
		_, h := b.create("f")
		model, most := random(r, size), 0
		b.write(h, model, 0)
		for range c.syncs {
			for range c.perSync {
				off := r.Intn((size-c.piece)/page+1) * page
				r.Read(model[off : off+page])
				b.write(h, model[off:off+c.piece], uint64(off))
			}
			b.sync(h)
			most = max(most, b.stored())
		}
		if t.Logf("%+v: at most %.1f times the size", c, float64(most)/size); most > c.limit*size {
			t.Errorf("%+v: %d bytes were stored for a file of %d", c, most, size)
		}
		b.want(h, model)
		h.Release()
	}
}

func TestOverwriteOfUploadedChunksLeavesNoOrphans(t *testing.T) {
	const chunk = 64 * page
	b, r := newFS(t, Options{}), rand.New(rand.NewSource(1))
	b.store.SetChunkSize(chunk)
	_, h := b.create("f")
	defer h.Release()
	model := random(r, objstore.ChunkSize)
	b.write(h, model, 0)
	b.sync(h)
	for range 5 {
		b.write(h, model, 0) // a whole block could be uploaded before any flush
		b.write(h, model[:4*chunk], 0)
		b.sync(h)
	}
	if got := b.stored(); got != len(model) {
		t.Errorf("%d bytes are stored for a file of %d", got, len(model))
	}
	b.want(h, model)
}

func TestHolesFreePartsOfChunks(t *testing.T) {
	const size, piece = 2 * objstore.ChunkSize, 64 * page
	var ascending []int
	for off := 0; off < size; off += piece {
		if off%objstore.ChunkSize != 0 {
			ascending = append(ascending, off)
		}
	}
	descending, shuffled := slices.Clone(ascending), slices.Clone(ascending)
	slices.Reverse(descending)
	r := rand.New(rand.NewSource(1))
	r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	for name, offsets := range map[string][]int{"ascending": ascending, "descending": descending, "shuffled": shuffled} {
		b := newFS(t, Options{})
		_, h := b.create("f")
		model := random(r, size)
		b.write(h, model, 0)
		for i, off := range offsets {
			if err := h.Allocate(b.ctx, uint64(off), piece, PunchHole); err != nil {
				t.Fatal(err)
			}
			clear(model[off : off+piece])
			if live, stored := size-(i+1)*piece, b.stored(); stored >= 2*live {
				t.Errorf("%s: %d bytes are stored for %d", name, stored, live)
			}
		}
		b.want(h, model)
		h.Release()
	}
}

func TestHoleInAFullStore(t *testing.T) {
	b := newFS(t, Options{})
	_, h := b.create("f")
	defer h.Release()
	model := random(rand.New(rand.NewSource(1)), objstore.ChunkSize)
	b.write(h, model, 0)
	b.sync(h)
	b.store.FailWith(func(op string, _ any) error {
		if op == "PutChunk" {
			return objstore.NoSpace
		}
		return nil
	})
	if err := h.Allocate(b.ctx, 0, 3<<20, PunchHole); err != nil {
		t.Fatal(err)
	}
	clear(model[:3<<20])
	b.want(h, model)
}
