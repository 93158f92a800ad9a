package seal_test

import (
	"bytes"
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/seal"
)

func TestOldKeyReplacesGarbage(t *testing.T) {
	mem, s, keyFile := encrypted(t)
	good, err := s.GetXattr(t.Context(), root, seal.KeyAttr)
	if err != nil {
		t.Fatal(err)
	}
	set := func(name string, value []byte) {
		if _, err := mem.Apply(t.Context(), objstore.SetXattr{Ino: root, Name: name, Value: value}, objstore.Committed); err != nil {
			t.Fatal(err)
		}
	}
	replace := func(value []byte) { // as the leader of a held account does
		set(seal.KeyAttr, value)
		set(objstore.OldKeyAttrPrefix+"a", make([]byte, len(good)))
		set(objstore.OldKeyAttrPrefix+"b", good)
	}
	for _, at := range []int{0, 1, len(good) - 1} { // the version, the master key's ID and the tag
		bad := bytes.Clone(good)
		bad[at] ^= 0x80
		replace(bad)
		if sealed, err := open(t, mem, keyFile).Sealed(t.Context(), objstore.RootVolume); !sealed {
			t.Errorf("with byte %d changed: %v", at, err)
		}
	}
	replace(seal.Destroyed())
	if _, err := open(t, mem, keyFile).Sealed(t.Context(), objstore.RootVolume); !errors.Is(err, objstore.ErrKeyDestroyed) {
		t.Errorf("with a destroyed key: %v", err)
	}
}
