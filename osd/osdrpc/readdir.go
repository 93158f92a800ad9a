package osdrpc

import (
	"context"
	"fmt"

	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
	"pillarbox/osd/osdrpc/osdv1"
)

// ReadDir implements client.OSD. A long list takes several requests, and then has the index 0.
func (c *Conn) ReadDir(ctx context.Context, pg uint32, dir objstore.Ino, after uint64, limit int, attrs bool) (out []objstore.DirEntry, index uint64, err error) {
	if limit <= maxEntries {
		return c.readPage(ctx, pg, retained.Page{Dir: dir, After: after, Limit: max(limit, 0), Attrs: attrs})
	}
	for {
		n := min(limit-len(out), maxEntries)
		page, index, err := c.readPage(ctx, pg, retained.Page{Dir: dir, After: after, Limit: n, Attrs: attrs})
		if err != nil {
			return nil, 0, err
		}
		if len(out) > 0 {
			index = 0
		}
		out = append(out, page...)
		if len(page) < n || len(out) == limit {
			return out, index, nil
		}
		after = page[n-1].Cookie
	}
}

func (c *Conn) readPage(ctx context.Context, pg uint32, p retained.Page) ([]objstore.DirEntry, uint64, error) {
	offer := retained.From(ctx).OfferPage(p)
	m, err := c.osd().ReadDir(ctx, &osdv1.ReadDirRequest{
		Pg: pg, Dir: uint64(p.Dir), After: p.After, Max: uint32(p.Limit), Attrs: p.Attrs, Offered: each(offer.Blocks, listingBlockToWire),
	})
	if err != nil {
		return nil, 0, c.fail(ctx, err)
	}
	var d decoder
	rest := bounded(&d, "entries", m.GetEntries(), p.Limit, d.entry)
	if d.err != nil {
		return nil, 0, c.bad("%v", d.err)
	}
	page, err := offer.Complete(rest, m.GetOmitted())
	if err != nil {
		return nil, 0, c.bad("%v", err)
	}
	return page, m.GetIndex(), nil
}

func (o *osdService) ReadDir(ctx context.Context, m *osdv1.ReadDirRequest) (*osdv1.ReadDirResponse, error) {
	if m.GetMax() > maxEntries {
		return nil, fmt.Errorf("list %d entries: %w", m.GetMax(), objstore.Invalid)
	}
	var d decoder
	offered := bounded(&d, "blocks", m.GetOffered(), maxOffered, d.listingBlock)
	if d.err != nil {
		return nil, d.err
	}
	page, index, err := o.of(ctx).ReadDir(ctx, m.GetPg(), objstore.Ino(m.GetDir()), m.GetAfter(), int(m.GetMax()), m.GetAttrs())
	if err != nil {
		return nil, err
	}
	rest, omitted := retained.OmitBlocks(page, offered)
	return &osdv1.ReadDirResponse{Entries: each(rest, entryToWire), Index: index, Omitted: omitted}, nil
}

func listingBlockToWire(b retained.Block) *osdv1.ReadDirRequest_Block {
	return &osdv1.ReadDirRequest_Block{Last: b.Last, Digest: b.Digest[:]}
}

func (d *decoder) listingBlock(m *osdv1.ReadDirRequest_Block) retained.Block {
	b := retained.Block{Last: m.GetLast()}
	if len(m.GetDigest()) != len(b.Digest) {
		d.fail(objstore.Invalid, "digest of %d bytes", len(m.GetDigest()))
	}
	copy(b.Digest[:], m.GetDigest())
	return b
}
