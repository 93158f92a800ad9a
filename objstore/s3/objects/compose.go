package objects

import (
	"cmp"
	"context"
	"fmt"

	"pillarbox/objstore"
)

// ManifestAttr holds the segments of a static large object, or the body of a dynamic one's manifest.
const ManifestAttr = objstore.SwiftManifestAttr

// Piece is a range of a file that the caller may read, or of data in memory.
type Piece struct {
	attr   objstore.Attr
	Data   []byte
	Off, N uint64
}

// Pieces are the data of an object.
type Pieces []Piece

func (v *Version) Whole() Piece { return Piece{attr: v.Attr, N: v.Attr.Size} }

func (list Pieces) Size() (n uint64) {
	for _, p := range list {
		n += p.N
	}
	return n
}

// Slice returns the pieces that hold n bytes at off. None of them is empty.
func (list Pieces) Slice(off, n uint64) (part Pieces) {
	for _, p := range list {
		skip := min(off, p.N)
		p.Off, p.N = p.Off+skip, min(p.N-skip, n)
		if off, n = off-skip, n-p.N; p.N > 0 {
			part = append(part, p)
		}
	}
	return part
}

// Read passes the piece to fn, in parts that fn must not keep.
func (p Piece) Read(ctx context.Context, ns Namespace, fn func([]byte) error) error {
	if p.Data != nil || p.N == 0 {
		return fn(p.Data[p.Off:][:p.N])
	}
	f, err := ns.Open(ctx, p.attr.Ino)
	if err != nil {
		return err
	}
	defer f.Release()
	return readFile(ctx, f, p.Off, p.N, fn)
}

// Composition is an object that consists of ranges of others.
type Composition struct {
	Pieces   Pieces
	Manifest []byte // the value of ManifestAttr, if any
	SameData bool   // only the metadata of the current object changes
}

// Compose shares the ranges that are in the same volume, and copies the rest. It computes the
// ETag if the record has none.
func (w *Writer) Compose(o *Object, c Composition, cond Conditions) (*Version, error) {
	size := c.Pieces.Size()
	switch {
	case size > maxObject:
		return nil, Fail("EntityTooLarge")
	case o.ETag == EmptyMD5: // may be a directory
		return w.Write(o, EmptyPayload(), cond)
	}
	file, err := w.Begin("")
	if err != nil {
		return nil, err
	}
	defer file.File.Release()
	fill := func() error { return w.copyPieces(file, c.Pieces.Slice(0, size), o.ETag == "") }
	if c.SameData && !w.Versioned() {
		err = fill()
	} else {
		err = w.WithinQuotas(file, size, fill)
	}
	if err != nil {
		return nil, err
	}
	if len(c.Manifest) > 0 {
		if err := w.NS.SetXattr(w.Ctx, objstore.SetXattr{Ino: file.Ino, Name: ManifestAttr, Value: c.Manifest}); err != nil {
			return nil, fmt.Errorf("store the manifest of %s/%s: %w", w.Name, w.Key, err)
		}
	}
	o.ETag = cmp.Or(o.ETag, file.Digest.ETag())
	return w.Commit(o, file, cond)
}

// CopyFrom makes an object of another's bytes, which are shared where both are in
// one volume. What was known of them holds for the copy.
func (w *Writer) CopyFrom(v *Version, o *Object, algorithm string, cond Conditions) (*Version, error) {
	p, err := w.Begin(algorithm)
	if err != nil {
		return nil, err
	}
	defer p.File.Release()
	etag, err := w.ETag(w.Ctx, v)
	if err != nil {
		return nil, err
	}
	known := algorithm == "" || v.Sum != nil && v.Sum.Algorithm == algorithm
	if err := w.WithinQuotas(p, v.Attr.Size, func() error { return w.CopyRange(p, v.Attr.Ino, 0, v.Attr.Size, !known) }); err != nil {
		return nil, err
	}
	if err := w.unchanged(v.Attr); err != nil {
		return nil, err
	}
	o.ETag, o.Parts = etag, v.Parts
	switch {
	case known:
		o.Sum = v.Sum
	default:
		o.Sum = &Checksum{Algorithm: algorithm, Value: p.Digest.Checksum()}
	}
	return w.Commit(o, p, cond)
}

// unchanged fails if a source's bytes may not be those that its ETag is about.
func (w *Writer) unchanged(was objstore.Attr) error {
	a, err := w.NS.GetAttr(w.Ctx, was.Ino)
	if err != nil {
		return err
	}
	if a.Size != was.Size || a.Mtime != was.Mtime {
		return ErrBusy(w.Bucket, w.Key)
	}
	return nil
}

func (w *Writer) copyPieces(file *Pending, list Pieces, sum bool) (err error) {
	for _, p := range list {
		if w.Progress(); p.Data != nil {
			err = file.add(w.Ctx, p.Data[p.Off:][:p.N])
		} else if err = w.CopyRange(file, p.attr.Ino, p.Off, p.N, sum); err == nil {
			err = w.unchanged(p.attr)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
