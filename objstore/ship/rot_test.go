package ship

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// rottenSource cannot read its log before a position.
type rottenSource struct {
	*memSource
	intactFrom atomic.Uint64
}

func (s *rottenSource) ReadLog(from, upTo uint64, room int) ([]volume.Delta, uint64, error) {
	if from < s.intactFrom.Load() {
		return nil, from, objstore.Corrupt
	}
	return s.memSource.ReadLog(from, upTo, room)
}

func TestShippingPassesDamagedLog(t *testing.T) {
	b := newBench(t)
	b.src.change()
	var opt Options
	first := b.start(func(o *Options) { opt = *o })
	b.settle(first)
	must(t, first.Close())

	src := &rottenSource{memSource: b.src}
	s := Start(t.Context(), src, opt)
	b.src.change()
	b.settle(s)
	src.intactFrom.Store(b.src.LoggedTo() + 1)
	for range 10 {
		b.src.change()
	}
	b.settle(s)
	must(t, s.Close())
	got, _, err := rebuild(t.Context(), b.store, b.keys)
	if err != nil || !maps.Equal(got, b.src.state) {
		t.Errorf("the pool has %v, want %v: %v", got, b.src.state, err)
	}
}

func TestDamagedStateIsNotUsed(t *testing.T) {
	dir := t.TempDir()
	st := &State{Pool: "cloud", Epoch: 1, ID: NewID(), Retention: 900 * time.Second, Pos: Position{Seq: 900, Before: make([]byte, saltSize)}, dir: dir}
	must(t, st.Save())
	flip := func(name string) {
		b, err := os.ReadFile(filepath.Join(dir, name))
		must(t, err)
		b[bytes.LastIndex(b, []byte("900"))] = '1'
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	flip(PosFile)
	if got, err := LoadState(dir); err != nil || got.Pos.Seq != 0 {
		t.Errorf("with a damaged position: %+v, %v", got, err)
	}
	flip(StateFile)
	if got, err := LoadState(dir); !errors.Is(err, objstore.Corrupt) {
		t.Errorf("with a damaged retention: %+v, %v", got, err)
	}
}
