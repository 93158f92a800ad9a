package decompress

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

// repeated returns a zstd file of blocks that each have four bytes, and unpack to 128 KiB.
func repeated(blocks int) []byte {
	file := append([]byte("\x28\xb5\x2f\xfd\x00\x38"), bytes.Repeat([]byte("\x02\x00\x10a"), blocks-1)...)
	return append(file, "\x03\x00\x10a"...)
}

func TestLimit(t *testing.T) {
	const blocksPerMiB = 8
	for mib, want := range map[int]error{256: nil, 64 << 10: ErrTooLarge} {
		text, _, err := Reader(bytes.NewReader(repeated(mib*blocksPerMiB)), SmallWindow)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := io.Copy(io.Discard, text); !errors.Is(err, want) || n < 256<<20 || n > 300<<20 {
			t.Errorf("%d MiB: %v after %d bytes, want %v", mib, err, n, want)
		}
	}
}

// expanding yields so many bytes for each one that it reads.
type expanding struct {
	from  io.Reader
	ratio int
}

func (e expanding) Read(p []byte) (int, error) {
	n, err := e.from.Read(p[:len(p)/e.ratio])
	return n * e.ratio, err
}

func TestLimitGrowsWithTheFile(t *testing.T) {
	for ratio, want := range map[int]error{1000: nil, 2000: ErrTooLarge} {
		m := &Meter{File: bytes.NewReader(make([]byte, 2<<20))}
		if _, err := io.Copy(io.Discard, m.Limit(expanding{m, ratio})); !errors.Is(err, want) {
			t.Errorf("a ratio of %d: %v, want %v", ratio, err, want)
		}
	}
}
