// Package sparse reads the files of a store in parts, and leaves out their holes.
package sparse

import (
	"context"
	"fmt"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
)

// Reader has the contents of files, by their inode numbers.
type Reader interface {
	// Read returns a part of a file or of a link's target. The result may be shorter than length.
	Read(ctx context.Context, ino objstore.Ino, off, length uint64) ([]byte, error)
	// NextData returns a file's first run of data at or after off. Its length is 0 if there is none.
	NextData(ctx context.Context, ino objstore.Ino, off uint64) (start, length uint64, err error)
}

// EachPart passes a file's bytes to fn, from off up to end, or up to its size if that is less. Holes appear as zeros.
func EachPart(ctx context.Context, from Reader, file objstore.Attr, off, end uint64, fn func(data []byte, off uint64) error) error {
	for end = min(end, file.Size); off < end; {
		data, err := from.Read(ctx, file.Ino, off, end-off)
		if err == nil && len(data) == 0 {
			err = fmt.Errorf("only %s could be read", plural.Of(off, file.Size, "byte", "bytes"))
		}
		if err == nil {
			err = fn(data, off)
		}
		if err != nil {
			return err
		}
		off += uint64(len(data))
	}
	return nil
}

// EachRun passes a file's data to fn in order, and leaves out its holes, except those of a small file.
func EachRun(ctx context.Context, from Reader, file objstore.Attr, fn func(data []byte, off uint64) error) error {
	if file.Size <= max(file.Blocks*512, objstore.ResidentMax) {
		return EachPart(ctx, from, file, 0, file.Size, fn)
	}
	for off := uint64(0); off < file.Size; {
		start, length, err := from.NextData(ctx, file.Ino, off)
		if err != nil || length == 0 {
			return err
		}
		off = start + length
		if err := EachPart(ctx, from, file, start, off, fn); err != nil {
			return err
		}
	}
	return nil
}
