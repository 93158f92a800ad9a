package s3

import (
	"cmp"
	"context"
	"fmt"

	"pillarbox/objstore"
)

// manifestAttr holds the segments of a static large object, or the body of a dynamic one's manifest.
const manifestAttr = "trusted.pillarbox.swift.manifest"

// piece is a range of a file that the caller may read, or of data in memory.
type piece struct {
	attr   objstore.Attr
	data   []byte
	off, n uint64
}

// pieces are the data of an object.
type pieces []piece

func (v *version) whole() piece { return piece{attr: v.attr, n: v.attr.Size} }

func (list pieces) size() (n uint64) {
	for _, p := range list {
		n += p.n
	}
	return n
}

// slice returns the pieces that hold n bytes at off. None of them is empty.
func (list pieces) slice(off, n uint64) (part pieces) {
	for _, p := range list {
		skip := min(off, p.n)
		p.off, p.n = p.off+skip, min(p.n-skip, n)
		if off, n = off-skip, n-p.n; p.n > 0 {
			part = append(part, p)
		}
	}
	return part
}

// read passes the piece to fn, in parts that fn must not keep.
func (p piece) read(ctx context.Context, ns Namespace, fn func([]byte) error) error {
	if p.data != nil || p.n == 0 {
		return fn(p.data[p.off:][:p.n])
	}
	f, err := ns.Open(ctx, p.attr.Ino)
	if err != nil {
		return err
	}
	defer f.Release()
	return readFile(ctx, f, p.off, p.n, fn)
}

// composition is an object that consists of ranges of others.
type composition struct {
	pieces   pieces
	manifest []byte // the value of manifestAttr, if any
	sameData bool   // only the metadata of the current object changes
}

// compose shares the ranges that are in the same volume, and copies the rest. It computes the
// ETag if the record has none.
func (w *writer) compose(o *object, c composition, cond conditions) (*version, error) {
	size := c.pieces.size()
	switch {
	case size > maxObject:
		return nil, fail("EntityTooLarge")
	case o.ETag == emptyMD5: // may be a directory
		return w.write(o, emptyPayload(), cond)
	case !c.sameData || w.versioned():
		if err := w.checkQuota(size); err != nil {
			return nil, err
		}
	}
	file, err := w.begin(w.ctx, w.key, "")
	if err != nil {
		return nil, err
	}
	defer file.f.Release()
	for _, p := range c.pieces.slice(0, size) {
		if w.progress(); p.data != nil {
			err = file.add(w.ctx, p.data[p.off:][:p.n])
		} else if err = w.copyRange(file, p.attr.Ino, p.off, p.n, o.ETag == ""); err == nil {
			err = w.unchanged(p.attr)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(c.manifest) > 0 {
		if err := w.ns.SetXattr(w.ctx, objstore.SetXattr{Ino: file.ino, Name: manifestAttr, Value: c.manifest}); err != nil {
			return nil, fmt.Errorf("store the manifest of %s/%s: %w", w.name, w.key, err)
		}
	}
	o.ETag = cmp.Or(o.ETag, file.dgst.etag())
	return w.commit(o, file, cond)
}
