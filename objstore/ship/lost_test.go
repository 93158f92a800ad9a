package ship

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// lossyStore cannot read the small body of one file.
type lossyStore struct {
	*stampedStore
	lost objstore.Ino
}

func (s lossyStore) ReadVolumes(ctx context.Context, begin func(uint64) error, fn func(volume.Catalog) error) error {
	return s.stampedStore.ReadVolumes(ctx, begin, func(c volume.Catalog) error { return fn(lossyCatalog{c, s.lost}) })
}

type lossyCatalog struct {
	volume.Catalog
	lost objstore.Ino
}

func (c lossyCatalog) Body(id objstore.ChunkID) ([]byte, error) {
	if id.Ino == c.lost {
		return nil, bodycopy.ErrLost
	}
	return c.Catalog.Body(id)
}

func TestBackupPassesLostBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStampedStore(t)
		lossy, neighbor := lossyStore{s, s.deliver(1)}, s.deliver(1)
		for range 2 {
			time.Sleep(time.Minute)
			if b, err := WriteBackup(t.Context(), lossy, s.opt); err != nil || b.Unreadable != 1 {
				t.Fatalf("want one unreadable chunk: %+v, %v", b, err)
			}
		}
		wantComplete := func(when string) {
			time.Sleep(time.Minute)
			if b := s.backUp(); b.Unreadable != 0 {
				t.Errorf("%s: %d unreadable chunks", when, b.Unreadable)
			}
		}
		wantComplete("after the repair")

		shared := s.deliver(1)
		s.overwrite(neighbor)
		wantComplete("with two bodies in a part")
		s.source = lossyStore{s, shared}
		s.overwrite(neighbor)
		wantComplete("when the part with the only good copy is replaced")
		s.opt.Full = true
		wantComplete("in a full backup")
	})
}

// lossySource cannot read any small body.
type lossySource struct{ *memSource }

func (s lossySource) Picture(ctx context.Context, begin func(uint64) error, fn func(volume.Write) error) error {
	return s.memSource.Picture(ctx, begin, func(w volume.Write) error {
		if _, body := volume.ParseBodyKey(w.Key); body {
			w.Value = nil
		}
		return fn(w)
	})
}

// The good copy moves from the shipped log to a checkpoint, and from there to the next one.
func TestCheckpointKeepsShippedCopyOfLostBody(t *testing.T) {
	b := newBench(t)
	key := func(n uint64) []byte { return volume.BodyKey(objstore.ChunkID{Ino: objstore.MakeIno(1, n)}) }
	b.src.change()
	var opt Options
	first := b.start(func(o *Options) { opt = *o })
	b.settle(first)
	must(t, first.Close())

	logged, neverShipped := volume.Delta{{Key: key(5), Value: []byte("mail")}}, string(key(6))
	apply(b.src.state, logged)
	b.src.log, b.src.state[neverShipped], opt.Grow = append(b.src.log, logged), "mail", 1
	s := Start(t.Context(), lossySource{b.src}, opt)
	for changes := 0; s.Stats().Checkpoints < 3; changes++ {
		if changes == 5000 {
			t.Fatal("checkpoints have stopped")
		}
		b.src.change()
		b.settle(s)
	}
	must(t, s.Close())
	delete(b.src.state, neverShipped)
	if got, _, err := rebuild(t.Context(), b.store, b.keys); err != nil || !maps.Equal(got, b.src.state) {
		t.Errorf("the pool has %q, want %q: %v", got, b.src.state, err)
	}
}
