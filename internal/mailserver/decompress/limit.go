package decompress

import (
	"errors"
	"fmt"
	"io"
)

// A few bytes can unpack to any size. A stream may yield freeBytes, and maxRatio bytes for each packed one that it has read.
// No file is too large by its length alone, and one that is built to be endless fails early.
const (
	freeBytes = 256 << 20
	maxRatio  = 1000
)

// MaxMessage limits the unpacked text of one message, in bytes.
const MaxMessage = 1 << 30

// ErrTooLarge means that a file exceeds the limit on unpacking.
var ErrTooLarge = errors.New("it unpacks to more than the limit")

// Meter counts the bytes that are read from a packed file. Reader has its own; a caller needs one only for several layers.
type Meter struct {
	File   io.Reader
	packed int64
}

func (m *Meter) Read(p []byte) (int, error) {
	n, err := m.File.Read(p)
	m.packed += int64(n)
	return n, err
}

// Limit makes a text that is unpacked from m fail with ErrTooLarge.
func (m *Meter) Limit(text io.Reader) io.Reader { return &limited{text: text, meter: m} }

type limited struct {
	text     io.Reader
	meter    *Meter
	unpacked int64
}

func (l *limited) Read(p []byte) (int, error) {
	if l.unpacked > freeBytes+maxRatio*l.meter.packed {
		return 0, fmt.Errorf("%w of %d MiB plus %d times its packed size", ErrTooLarge, freeBytes>>20, maxRatio)
	}
	n, err := l.text.Read(p)
	l.unpacked += int64(n)
	return n, err
}
