package chunkio

import (
	"context"

	"pillarbox/objstore/compress"
	"pillarbox/objstore/ec"
)

// readCompressed fetches and expands the blocks that hold the range. The error is a *readErrors.
func (cr *codedRead) readCompressed(ctx context.Context, l codedLayout) error {
	off, p := int(cr.r.off), cr.r.buf
	var coded []byte // from the start of the chunk
	if l.blocks == nil {
		h := ec.Header{Length: l.length, Plain: l.plain}
		n := h.TableSize()
		if off < compress.BlockSize && off+len(p) > (l.plain-1)/compress.BlockSize*compress.BlockSize {
			n = l.length // every block is needed, so one read brings the table too
		}
		coded = make([]byte, n)
		err := cr.readRange(ctx, l, 0, coded)
		if err != nil {
			return err
		}
		if l.blocks, err = ec.ParseBlocks(h, coded); err != nil {
			return &readErrors{corrupt: []error{err}}
		}
		cr.store.reads.setLayout(cr.r.id, l)
	}
	from, to, err := l.blocks.Span(off, len(p))
	if err != nil {
		return &readErrors{final: err}
	}
	var span []byte
	if to <= len(coded) {
		span = coded[from:to]
	} else {
		span = cr.store.buffers.get(to - from)
		defer cr.store.buffers.put(span)
		if err := cr.readRange(ctx, l, from, span); err != nil {
			return err
		}
	}
	if err := l.blocks.Expand(p, off, span); err != nil {
		return &readErrors{corrupt: []error{err}}
	}
	return nil
}
