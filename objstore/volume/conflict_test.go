package volume

import (
	"errors"
	"testing"

	"pillarbox/objstore"
)

// unreadableBodies is a View in which every body fails its checksum.
type unreadableBodies struct{ View }

func (v unreadableBodies) Get(key []byte) ([]byte, error) {
	if _, ok := ParseBodyKey(key); ok {
		return nil, objstore.Corrupt
	}
	return v.View.Get(key)
}

func TestSealedBodyIsImmutable(t *testing.T) {
	s := newStore(t, 1)
	f := s.file(objstore.VolumeRoot(1), "f")
	body := func(off, version uint64, data string) objstore.Extent {
		e := sealed(f, 10, version, data)
		e.Off = off
		return e
	}
	write := func(e ...objstore.Extent) objstore.Write { return objstore.Write{Ino: f, Size: 100, Extents: e} }
	s.must(write(body(0, 1, "one")))
	s.must(write(body(0, 1, "one"))) // a retry

	for name, c := range map[string]struct {
		view  View
		write objstore.Write
	}{
		"append":          {&s.v, write(body(10, 1, "two"))},
		"overwrite":       {&s.v, write(body(0, 1, "two"))},
		"within a change": {&s.v, write(body(10, 2, "two"), body(20, 2, "three"))},
		"damaged body":    {unreadableBodies{&s.v}, write(body(10, 1, "two"))},
	} {
		delta, _, err := Apply(c.view, c.write, s.now)
		var kind objstore.Kind
		if delta != nil || !errors.Is(err, objstore.ErrChunkConflict) || !errors.As(err, &kind) || kind != objstore.Unavailable {
			t.Errorf("%s: %d writes, error %v; want a conflict of kind Unavailable", name, len(delta), err)
		}
	}
	if b, err := s.v.Get(BodyKey(body(0, 1, "").Chunk)); err != nil || string(b) != "one" {
		t.Errorf("stored %q, %v", b, err)
	}
	s.check(1)
}
