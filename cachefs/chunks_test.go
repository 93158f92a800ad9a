package cachefs

import (
	"math/rand"
	"slices"
	"testing"

	"pillarbox/objstore"
)

// lengths are those of a file's extents, and how many bytes lie in the data pool.
func (b *bench) lengths(ino objstore.Ino) (list []uint32, pooled int) {
	b.Helper()
	for _, e := range b.extents(ino) {
		list = append(list, e.Len)
		if e.Kind == objstore.Pooled {
			pooled += int(e.Len)
		}
	}
	return list, pooled
}

// TestChunkSize: what is written is cut as the pool wants it by then, whether it went
// out while it was written or with the commit; what lies there already stays.
func TestChunkSize(t *testing.T) {
	const quarter = 256 << 10
	b := newFS(t, Options{})
	b.store.SetChunkSize(quarter)
	data := random(rand.New(rand.NewSource(1)), 9<<20+100)
	ino, h := b.create("f")
	defer h.Release()
	fsync := func() {
		t.Helper()
		if err := h.Fsync(b.ctx); err != nil {
			t.Fatal(err)
		}
	}
	for off := 0; off < len(data); off += 100_000 {
		b.write(h, data[off:min(off+100_000, len(data))], uint64(off))
	}
	b.want(h, data) // some of it is in chunks that nothing names yet
	fsync()
	want := append(slices.Repeat([]uint32{quarter}, 36), 100)
	if got, _ := b.lengths(ino); !slices.Equal(got, want) {
		t.Errorf("extents of %d bytes, want %d", got, want)
	}
	before := b.extents(ino)[:32]

	b.store.SetChunkSize(objstore.ChunkSize)
	more := random(rand.New(rand.NewSource(2)), 7<<20)
	b.write(h, more, 12<<20) // behind a hole
	fsync()
	data = append(append(data, make([]byte, 12<<20-len(data))...), more...)
	b.want(h, data)
	if got, _ := b.lengths(ino); !slices.Equal(got, append(want, 4<<20, 3<<20)) {
		t.Errorf("extents of %d bytes", got)
	}
	if !slices.EqualFunc(b.extents(ino)[:32], before, func(a, b objstore.Extent) bool { return a.Chunk == b.Chunk }) {
		t.Error("chunks that nobody wrote to were changed")
	}

	b.store.SetChunkSize(objstore.MinChunkSize)
	b.write(h, more[:200_000], 13<<20) // into a chunk of 4 MiB
	copy(data[13<<20:], more[:200_000])
	b.want(h, data)
	fsync()
	b.want(h, data)
	if got, _ := b.lengths(ino); !slices.Equal(got, append(want, 1<<20, 65536, 65536, 65536, 200_000-3*65536, 3<<20-200_000, 3<<20)) {
		t.Errorf("extents of %d bytes", got)
	}
}

// TestSmallChunks: a file that grows in pieces, each of them synced, comes to lie in
// the data pool when chunks are small, too, and is not copied over and over.
func TestSmallChunks(t *testing.T) {
	for _, size := range []uint32{objstore.MinChunkSize, 128 << 10, 512 << 10, 2 << 20, objstore.ChunkSize} {
		b := newFS(t, Options{})
		b.store.SetChunkSize(size)
		const piece, length = 10_000, 6 << 20
		data := random(rand.New(rand.NewSource(3)), length)
		ino, h := b.create("f")
		for off := 0; off < length; off += piece {
			b.write(h, data[off:min(off+piece, length)], uint64(off))
			if err := h.Fsync(b.ctx); err != nil {
				t.Fatal(err)
			}
		}
		b.want(h, data)
		b.cutWell(ino, []uint32{size})
		if _, pooled := b.lengths(ino); pooled < length*3/4 {
			t.Errorf("chunks of %d: %d of %d bytes are in the data pool", size, pooled, length)
		}
		if n := b.store.Count("PutChunk"); n > 2*length/objstore.MinChunkSize {
			t.Errorf("chunks of %d: %d were stored for %d bytes", size, n, length)
		}
		h.Release()
	}
}

// TestManyRanges: a file that is written and not synced is committed before memory is
// full of where its bytes are.
func TestManyRanges(t *testing.T) {
	b := newFS(t, Options{})
	ino, h := b.create("f")
	defer h.Release()
	for i := range uint64(maxRanges) {
		if n := len(b.extents(ino)); n > 0 {
			t.Fatalf("%d extents after %d writes", n, i)
		}
		b.write(h, []byte("x"), i*1000)
	}
	if a, err := b.store.GetAttr(b.ctx, ino); err != nil || a.Size != (maxRanges-1)*1000+1 {
		t.Errorf("%+v is committed, %v", a, err)
	}
}

// TestShorten: a file that has more than one change can take away is cut off in steps
// from its end, whose number does not hang on how long its holes are.
func TestShorten(t *testing.T) {
	b := newFS(t, Options{})
	ino, h := b.create("f")
	defer h.Release()
	at := []uint64{0, 1 << 30, 9 << 30, 11 << 30, 1 << 50}
	for _, off := range at {
		b.write(h, []byte("data"), off)
	}
	resize := func(size uint64) (steps []uint64) {
		t.Helper()
		b.store.FailWith(func(op string, c any) error {
			if a, ok := c.(objstore.SetAttr); ok && a.Set&objstore.SetSize != 0 {
				steps = append(steps, a.Size)
			}
			return nil
		})
		defer b.store.FailWith(nil)
		if _, err := b.fs.SetAttr(b.ctx, objstore.SetAttr{Ino: ino, Set: objstore.SetSize, Size: size}, false, Caller{}); err != nil {
			t.Fatal(err)
		}
		return steps
	}
	if got := resize(1 << 60); !slices.Equal(got, []uint64{1 << 60}) {
		t.Errorf("it grew to %x", got)
	}
	asked := b.store.Count("Extents")
	if got := resize(2); !slices.Equal(got, []uint64{1 << 50, 9 << 30, 2}) {
		t.Errorf("it was cut off at %x", got)
	}
	if n := b.store.Count("Extents") - asked; n > 50 {
		t.Errorf("the store was asked %d times where bytes are", n)
	}
	b.want(h, []byte("da"))
	if got := resize(1 << 30); !slices.Equal(got, []uint64{1 << 30}) || len(b.extents(ino)) != 1 {
		t.Errorf("it grew to %x, with %d extents", got, len(b.extents(ino)))
	}
}

// TestPunchHoles: a hole is punched where there is one, however long.
func TestPunchHoles(t *testing.T) {
	b := newFS(t, Options{})
	ino, h := b.create("f")
	defer h.Release()
	for _, off := range []uint64{5, 1 << 40, 1 << 50} {
		b.write(h, []byte("data"), off)
	}
	if _, err := b.fs.SetAttr(b.ctx, objstore.SetAttr{Ino: ino, Set: objstore.SetSize, Size: 1 << 60}, false, Caller{}); err != nil {
		t.Fatal(err)
	}
	if err := h.Allocate(b.ctx, 7, 1<<60, PunchHole); err != nil {
		t.Fatal(err)
	}
	if list := b.extents(ino); len(list) != 1 || list[0].Off != 5 || list[0].Len != 2 {
		t.Errorf("%+v is left", list)
	}
}

// TestWriteOverUploaded: a chunk that is written over before its commit is named first, or nobody
// would free it. Who reads during that commit has the new bytes, as in TestReadBehindWrite.
func TestWriteOverUploaded(t *testing.T) {
	b := newFS(t, Options{})
	_, h := b.create("f")
	defer h.Release()
	data := random(rand.New(rand.NewSource(1)), objstore.ChunkSize)
	b.write(h, data, 0)
	over := random(rand.New(rand.NewSource(2)), 1<<20)
	copy(data, over)
	named := map[objstore.ChunkID]bool{}
	b.store.FailWith(func(_ string, c any) error {
		w, ok := c.(objstore.Write)
		if !ok {
			return nil
		}
		for _, e := range w.Extents {
			named[e.Chunk] = true
		}
		got := make([]byte, len(over))
		if _, err := h.Read(b.ctx, got, 0); err != nil || !slices.Equal(got, over) {
			t.Errorf("a read got ahead of the write that waits for this commit: %v", err)
		}
		return nil
	})
	b.write(h, over, 0)
	b.store.FailWith(nil)
	if stored := b.store.Count("PutChunk"); len(named) == 0 || len(named) != stored {
		t.Errorf("%d chunks are named of %d stored", len(named), stored)
	}
	b.want(h, data)
}
