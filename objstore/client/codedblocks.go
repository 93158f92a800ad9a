package client

import (
	"context"

	"pillarbox/objstore/compress"
	"pillarbox/objstore/ec"
)

// codedLayout is what a reader needs to know of a chunk in an erasure-coded pool.
type codedLayout struct {
	length int        // of the coded bytes
	plain  int        // of the chunk if it is compressed, else 0
	blocks *ec.Blocks // nil until the table of a compressed chunk has been read
}

// readCompressed fetches and expands the blocks that hold the range. The error is a *misses.
func (cr *codedRead) readCompressed(ctx context.Context, l codedLayout) error {
	off, p := int(cr.r.off), cr.r.p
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
			return &misses{corrupt: []error{err}}
		}
		cr.c.reads.setLayout(cr.r.id, l)
	}
	from, to, err := l.blocks.Span(off, len(p))
	if err != nil {
		return &misses{final: err}
	}
	var span []byte
	if to <= len(coded) {
		span = coded[from:to]
	} else {
		span = cr.c.reads.buffer(to - from)
		defer cr.c.reads.release([]piece{{data: span}})
		if err := cr.readRange(ctx, l, from, span); err != nil {
			return err
		}
	}
	if err := l.blocks.Expand(p, off, span); err != nil {
		return &misses{corrupt: []error{err}}
	}
	return nil
}
