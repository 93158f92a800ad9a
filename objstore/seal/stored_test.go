package seal

import (
	"bytes"
	"testing"

	"pillarbox/objstore"
)

func FuzzAuthenticate(f *testing.F) {
	key, id, size := make([]byte, keySize), objstore.ChunkID{Ino: 7, Version: 1}, frameSize+100
	stored, err := new(codec).sealBody(key, id, make([]byte, size))
	if err != nil {
		f.Fatal(err)
	}
	if n, err := Authenticate(key, id, stored); n != size || err != nil {
		f.Fatalf("an intact body: %d bytes, %v", n, err)
	}
	flipped := bytes.Clone(stored)
	flipped[len(flipped)-1] ^= 1
	for _, b := range [][]byte{stored, flipped, stored[:len(stored)-1], stored[:headSize], nil} {
		f.Add(b)
	}
	id.Version++
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := Authenticate(key, id, b); err == nil {
			t.Error("a body passes as another chunk")
		}
	})
}
