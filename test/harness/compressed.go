package harness

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// Incompressible returns n bytes that take their full size on disk. Equal seeds give equal bytes.
func Incompressible(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // never fails
	return b
}

// Searchable returns stored bytes followed by the contents of every zstd frame in them.
// A search for plain text needs this, because compression alone also hides the text.
func Searchable(t testing.TB, stored []byte) []byte {
	t.Helper()
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(64<<20))
	if err != nil {
		t.Fatal(err)
	}
	defer decoder.Close()
	all := slices.Clip(stored)
	for rest := stored; ; rest = rest[1:] {
		at := bytes.Index(rest, []byte("\x28\xb5\x2f\xfd"))
		if at < 0 {
			return all
		}
		rest = rest[at:]
		// The magic number can also occur by chance.
		if plain, err := decoder.DecodeAll(firstFrame(rest), nil); err == nil {
			all = append(all, plain...)
		}
	}
}

// firstFrame returns the zstd frame at the start of b, or nil. See RFC 8878, section 3.1.1.
func firstFrame(b []byte) []byte {
	const blockHeaderSize, runLengthBlock, checksumSize = 3, 1, 4
	var h zstd.Header
	if h.Decode(b) != nil {
		return nil
	}
	end := h.HeaderSize
	for last := false; !last; {
		if end+blockHeaderSize > len(b) {
			return nil
		}
		block := int(b[end]) | int(b[end+1])<<8 | int(b[end+2])<<16
		size := block >> 3
		if block>>1&3 == runLengthBlock {
			size = 1
		}
		end, last = end+blockHeaderSize+size, block&1 != 0
	}
	if h.HasCheckSum {
		end += checksumSize
	}
	return b[:min(end, len(b))]
}
