package compress

import (
	"bytes"
	"encoding/base64"
	"errors"
	"math/rand/v2"
	"testing"

	"pillarbox/objstore"
)

func samples() (random, encoded, text []byte) {
	random = make([]byte, BlockSize)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(random) // never fails
	encoded = base64.StdEncoding.AppendEncode(nil, random)[:BlockSize]
	return random, encoded, bytes.Repeat([]byte("Received: from mx\n"), 3000)
}

func TestAppend(t *testing.T) {
	random, encoded, text := samples()
	for name, c := range map[string]struct {
		block []byte
		ratio float64
	}{"random": {random, 1}, "base64": {encoded, 0.76}, "text": {text, 0.05}, "one byte": {text[:1], 1}} {
		out, compressed := Append([]byte("head"), c.block)
		stored, kept := bytes.CutPrefix(out, []byte("head"))
		if !kept || compressed != (c.ratio < 1) || float64(len(stored)) > c.ratio*float64(len(c.block)) {
			t.Fatalf("%s: %d bytes became %d, compressed %v", name, len(c.block), len(stored), compressed)
		}
		if compressed {
			frame := stored
			stored = make([]byte, len(c.block))
			if err := Expand(stored, frame); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			for _, n := range []int{len(c.block) - 1, len(c.block) + 1} {
				if err := Expand(make([]byte, n), frame); !errors.Is(err, objstore.Corrupt) {
					t.Errorf("%s: expanding to %d bytes: %v", name, n, err)
				}
			}
		}
		if !bytes.Equal(stored, c.block) {
			t.Errorf("%s came back changed", name)
		}
	}
}

func BenchmarkAppend(b *testing.B) {
	random, encoded, _ := samples()
	for name, block := range map[string][]byte{"random": random, "base64": encoded} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(BlockSize)
			for dst := make([]byte, 0, 2*BlockSize); b.Loop(); {
				Append(dst, block)
			}
		})
	}
}
