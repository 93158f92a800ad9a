package blocklist

import (
	"bytes"
	"encoding/base64"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/compress"
)

// sample has a block of base64, a random block and a short block of text.
func sample() []byte {
	random := make([]byte, compress.BlockSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // never fails
	return slices.Concat(base64.StdEncoding.AppendEncode(nil, random)[:compress.BlockSize], random, bytes.Repeat([]byte("text "), 100))
}

func TestBlocksAreReusedIfTheCodecHasThem(t *testing.T) {
	data := sample()
	for sent := range compress.Base64 + 1 {
		c, err := Decode(Encode(nil, sent, data))
		if err != nil || !bytes.Equal(c.Contents(), data) {
			t.Fatalf("codec %d: the chunk differs: %v", sent, err)
		}
		for allowed := range compress.Base64 + 1 {
			if want := min(sent, allowed); !bytes.Equal(c.AppendBlocks(nil, allowed), Encode(nil, want, data)[lengthSize:]) {
				t.Errorf("sent with codec %d and stored with %d: want the blocks of %d", sent, allowed, want)
			}
		}
	}
}

func TestDamageIsRefused(t *testing.T) {
	list := Encode(nil, compress.Base64, sample())
	damaged := [][]byte{append(slices.Clone(list), 0)}
	for at := 0; at < len(list); at += 1 + at/32*97 {
		flipped := slices.Clone(list)
		flipped[at] ^= 1
		damaged = append(damaged, flipped, list[:at])
	}
	for i, b := range damaged {
		if _, err := Decode(b); !errors.Is(err, objstore.Corrupt) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	for codec := range compress.Base64 + 1 {
		f.Add(Encode(nil, codec, sample()[:700]))
	}
	f.Fuzz(func(t *testing.T, list []byte) {
		if _, err := Decode(list); err != nil && !errors.Is(err, objstore.Corrupt) {
			t.Error(err)
		}
	})
}
