package cachefs

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

const testRoundTrip = 10 * time.Millisecond

// distantStore delays the requests for a body. Like the client, it caches extents.
type distantStore struct {
	objstore.Store
	known sync.Map
}

func (s *distantStore) Extents(ctx context.Context, ino objstore.Ino, off, n uint64) ([]objstore.Extent, error) {
	if _, cached := s.known.Load(ino); !cached {
		time.Sleep(testRoundTrip)
		s.known.Store(ino, true)
	}
	return s.Store.Extents(ctx, ino, off, n)
}

func (s *distantStore) ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error {
	time.Sleep(testRoundTrip)
	return s.Store.ReadChunk(ctx, id, off, p)
}

// withListedMailbox runs fn in simulated time, on a host without a disk cache.
func withListedMailbox(t *testing.T, o Options, fn func(*mailboxBench)) {
	synctest.Test(t, func(t *testing.T) {
		o.Ahead = 4 << 20
		m := newMailbox(t, 200, nil, o)
		m.list()
		fn(m)
	})
}

func TestSequentialReadsShareRoundTrips(t *testing.T) {
	for first, step := range map[int]int{50: 1, 199: -1} {
		withListedMailbox(t, Options{}, func(m *mailboxBench) {
			m.fs.store = &distantStore{Store: m.store}
			began := time.Now()
			for i := range 100 {
				m.read(first + i*step)
			}
			if n := time.Since(began) / testRoundTrip; n > 16 {
				m.Errorf("100 messages from %d took %d round trips", first, int(n))
			}
		})
	}
}

func TestScatteredReadsPrefetchNothing(t *testing.T) {
	withListedMailbox(t, Options{}, func(m *mailboxBench) {
		for _, i := range []int{199, 20, 100} {
			m.read(i)
		}
		if synctest.Wait(); m.store.Count("ReadChunk") != 3 {
			m.Errorf("a listing and three reads fetched %d bodies", m.store.Count("ReadChunk"))
		}
	})
}

func TestPrefetchedBodiesAreBoundedAndExpire(t *testing.T) {
	withListedMailbox(t, Options{BodyMax: 20 * mailSize}, func(m *mailboxBench) {
		for i := range 10 {
			m.read(i)
			synctest.Wait()
		}
		if n := m.fs.Stats().Bodies; n == 0 || n > 10*mailSize {
			m.Errorf("%d bytes are buffered", n)
		}
		if time.Sleep(bufferTime + time.Second); m.fs.Stats().Bodies != 0 {
			m.Errorf("%d bytes have not expired", m.fs.Stats().Bodies)
		}
	})
}

func TestPrefetchHidesNoChangeOrError(t *testing.T) {
	withListedMailbox(t, Options{}, func(m *mailboxBench) {
		m.store.FailWith(func(op string, subject any) error {
			if id, ok := subject.(objstore.ChunkID); ok && op == "ReadChunk" && id.Ino == m.mails[5] {
				return objstore.Corrupt
			}
			return nil
		})
		m.read(0)
		m.read(1)
		synctest.Wait()
		changed, damaged := m.open(m.mails[2]), m.open(m.mails[5])
		defer changed.Release()
		defer damaged.Release()
		text := bytes.Repeat([]byte("x"), mailSize)
		m.write(changed, text, 0)
		if err := changed.Fsync(m.ctx); err != nil {
			m.Fatal(err)
		}
		m.want(changed, text)
		if _, err := damaged.Read(m.ctx, text, 0); !errors.Is(err, objstore.Corrupt) {
			m.Errorf("reading a damaged message: %v", err)
		}
	})
}
