// Package decompress reads mail that is compressed with gzip, bzip2, xz or zstd.
package decompress

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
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
// For None, text has the file's own bytes.
func Reader(file io.Reader, window Window) (text io.Reader, _ Format, err error) {
	buffered := bufio.NewReader(file)
	start, _ := buffered.Peek(maxMagic) // the caller's read repeats an error
	begins := func(magic string) bool { return bytes.HasPrefix(start, []byte(magic)) }
	switch {
	case begins("\x1f\x8b"):
		text, err = gzip.NewReader(buffered)
		return text, "gzip", err
	case begins("BZh"):
		return bzip2.NewReader(buffered), "bzip2", nil
	case begins("\xfd7zXZ\x00"):
		text, err = xz.ReaderConfig{DictCap: int(window)}.NewReader(buffered)
		return text, "xz", err
	case begins("\x28\xb5\x2f\xfd"): // without concurrency, the decoder needs no Close
		text, err = zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(uint64(window)))
		return text, "zstd", err
	}
	return buffered, None, nil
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
	return io.ReadAll(text)
}
