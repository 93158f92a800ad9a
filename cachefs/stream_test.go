package cachefs

import (
	"bytes"
	"context"
	"errors"
	"math/rand"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

const streamRead = 256 << 10

// meteredStore counts the bytes that are requested. Each request takes one round trip.
type meteredStore struct {
	objstore.Store
	bytes atomic.Int64
}

func (s *meteredStore) ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	s.bytes.Add(int64(len(p)))
	select {
	case <-time.After(testRoundTrip):
		return s.Store.ReadChunk(ctx, id, off, p)
	case <-ctx.Done():
		return ctx.Err()
	}
}

type largeFile struct {
	*bench
	meter *meteredStore
	h     *Handle
	data  []byte
}

// withLargeFile runs fn on a file of four chunks, in simulated time.
func withLargeFile(t *testing.T, o Options, fn func(*largeFile)) {
	synctest.Test(t, func(t *testing.T) {
		f := &largeFile{bench: newFS(t, o), data: random(rand.New(rand.NewSource(1)), 4*objstore.ChunkSize)}
		f.meter = &meteredStore{Store: f.store}
		f.fs.store = f.meter
		_, f.h = f.create("large")
		f.overwrite(f.data, 0)
		fn(f)
		f.h.Release()
		if synctest.Wait(); f.fs.Stats().Bodies != 0 {
			t.Errorf("a closed file holds %d bytes", f.fs.Stats().Bodies)
		}
	})
}

func (f *largeFile) overwrite(p []byte, off uint64) {
	copy(f.data[off:], p)
	f.write(f.h, p, off)
	if err := f.h.Fsync(f.ctx); err != nil {
		f.Fatal(err)
	}
}

func (f *largeFile) scan(from, to int) {
	f.Helper()
	p := make([]byte, streamRead)
	for off := from; off < to; off += len(p) {
		if _, err := f.h.Read(f.ctx, p, uint64(off)); err != nil || !bytes.Equal(p, f.data[off:off+len(p)]) {
			f.Fatalf("wrong data at %d: %v", off, err)
		}
	}
}

func (f *largeFile) wantRequested(n int) {
	f.Helper()
	if synctest.Wait(); f.meter.bytes.Load() != int64(n) {
		f.Errorf("requested %d bytes, want %d", f.meter.bytes.Load(), n)
	}
}

func TestStreamRequestsFourChunksAtOnce(t *testing.T) {
	withLargeFile(t, Options{}, func(f *largeFile) {
		f.scan(0, headerBytes+streamRead)
		f.wantRequested(len(f.data))
		f.scan(headerBytes+streamRead, len(f.data))
		f.wantRequested(len(f.data))
		if n := f.store.Count("ReadChunk"); n != 3+4 {
			f.Errorf("%d requests", n)
		}
	})
}

func TestStreamIgnoresHeadersAndScatteredReads(t *testing.T) {
	withLargeFile(t, Options{}, func(f *largeFile) {
		f.scan(0, headerBytes)
		for _, mib := range []int{9, 3, 12, 6} {
			f.scan(mib<<20, (mib+1)<<20)
		}
		f.wantRequested(headerBytes + 4<<20)
	})
}

func TestStreamStaysWithinARange(t *testing.T) {
	withLargeFile(t, Options{}, func(f *largeFile) {
		f.ctx = prefetch.Until(f.ctx, 9<<20)
		f.scan(3<<20, 3<<20+streamRead)
		f.wantRequested(6 << 20)
		f.scan(3<<20+streamRead, 9<<20)
		f.wantRequested(6 << 20)
	})
}

func TestStreamIsBoundedAndExpires(t *testing.T) {
	withLargeFile(t, Options{BodyMax: 12 << 20}, func(f *largeFile) {
		f.scan(0, 1<<20)
		f.wantRequested(8 << 20)
		if time.Sleep(bufferTime + time.Second); f.fs.Stats().Bodies != 0 {
			f.Errorf("%d bytes have not expired", f.fs.Stats().Bodies)
		}
		f.scan(1<<20, 9<<20)
	})
}

func TestStreamKeepsChunksForASlowReader(t *testing.T) {
	withLargeFile(t, Options{}, func(f *largeFile) {
		for mib := range 16 {
			f.scan(mib<<20, (mib+1)<<20)
			time.Sleep(bufferTime / 2)
		}
		f.wantRequested(len(f.data))
	})
}

func TestStreamHidesNoChangeOrError(t *testing.T) {
	withLargeFile(t, Options{}, func(f *largeFile) {
		f.store.FailWith(func(op string, subject any) error {
			if id, ok := subject.(objstore.ChunkID); ok && op == "ReadChunk" && id.Index == 3 {
				return objstore.Corrupt
			}
			return nil
		})
		f.scan(0, 1<<20)
		f.overwrite(make([]byte, 1<<20), 5<<20)
		f.scan(1<<20, 12<<20)
		if _, err := f.h.Read(f.ctx, make([]byte, 1), 12<<20); !errors.Is(err, objstore.Corrupt) {
			f.Errorf("reading a damaged chunk: %v", err)
		}
	})
}
