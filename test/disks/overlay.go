package disks

import (
	"io"
	"os"
)

const sector = 512

// overlay is a copy-on-write view of an image. Requests must cover whole sectors.
type overlay struct {
	base    io.ReaderAt
	changes *os.File
	written []uint64 // one bit per sector
}

func newOverlay(base io.ReaderAt, changes *os.File, size int64) *overlay {
	return &overlay{base, changes, make([]uint64, size/sector/64+1)}
}

func (o *overlay) source(off int64) io.ReaderAt {
	if s := off / sector; o.written[s/64]&(1<<(s%64)) != 0 {
		return o.changes
	}
	return o.base
}

func (o *overlay) read(buf []byte, off int64) error {
	for len(buf) > 0 {
		from, n := o.source(off), int64(sector)
		for n < int64(len(buf)) && o.source(off+n) == from {
			n += sector
		}
		if _, err := from.ReadAt(buf[:n], off); err != nil {
			return err
		}
		buf, off = buf[n:], off+n
	}
	return nil
}

func (o *overlay) write(data []byte, off int64) error {
	n, err := o.changes.WriteAt(data, off)
	for s := off / sector; s < (off+int64(n))/sector; s++ {
		o.written[s/64] |= 1 << (s % 64)
	}
	return err
}
