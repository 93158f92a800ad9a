// Package decompress reads mail that is compressed with gzip, bzip2, xz or zstd.
package decompress

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// Window limits the memory that the header of an xz or zstd stream may demand, in bytes.
type Window int

const (
	// SmallWindow suffices for the default levels. It suits callers that read many files at once.
	SmallWindow Window = 8 << 20
	// LargeWindow suffices for every level.
	LargeWindow Window = 512 << 20
)

// Format is the name of a compression.
type Format string

// None is the Format of a file that is not compressed.
const None Format = ""

const maxMagic = 6

// Reader undoes one layer of compression, which it recognizes by the first bytes of the file.
// For None, text has the file's own bytes. Otherwise it may fail with ErrTooLarge.
func Reader(file io.Reader, window Window) (text io.Reader, format Format, err error) {
	buffered := bufio.NewReader(file)
	start, _ := buffered.Peek(maxMagic) // the caller's read repeats an error
	begins := func(magic string) bool { return bytes.HasPrefix(start, []byte(magic)) }
	packed := &Meter{File: buffered}
	switch {
	case begins("\x1f\x8b"):
		format = "gzip"
		text, err = gzip.NewReader(packed)
	case begins("BZh"):
		format, text = "bzip2", bzip2.NewReader(packed)
	case begins("\xfd7zXZ\x00"):
		format = "xz"
		text, err = xz.ReaderConfig{DictCap: int(window)}.NewReader(packed)
	case begins("\x28\xb5\x2f\xfd"): // without concurrency, the decoder needs no Close
		format = "zstd"
		text, err = zstd.NewReader(packed, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(uint64(window)))
	default:
		return buffered, None, nil
	}
	return packed.Limit(text), format, err
}

// Message returns the text of a message that a mail server may have compressed.
func Message(file []byte) ([]byte, error) {
	text, format, err := Reader(bytes.NewReader(file), LargeWindow)
	if err != nil {
		return nil, err
	}
	if format == None {
		return file, nil
	}
	plain, err := io.ReadAll(io.LimitReader(text, MaxMessage+1))
	if len(plain) > MaxMessage {
		return nil, fmt.Errorf("%w of %d GiB for a message", ErrTooLarge, MaxMessage>>30)
	}
	return plain, err
}
