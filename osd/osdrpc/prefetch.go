package osdrpc

import (
	"context"

	"pillarbox/internal/core/prefetch"
	"pillarbox/internal/core/retained"
	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc/osdv1"
)

var (
	_ prefetch.Source = (*osd.OSD)(nil)
	_ prefetch.Source = (*Conn)(nil)
	_ prefetch.Source = (*subtree)(nil)
)

// Prefetch implements prefetch.Source.
func (c *Conn) Prefetch(ctx context.Context, pg uint32, ino objstore.Ino) (prefetch.Bundle, error) {
	offer := retained.From(ctx).OfferBundle(ino)
	request := &osdv1.InodeRequest{Pg: pg, Ino: uint64(ino), Offered: chunksToWire(offer.IDs)}
	for _, other := range prefetch.Others(ctx) {
		request.Others = append(request.Others, uint64(other))
	}
	m, err := c.osd().Prefetch(ctx, request)
	b, err := decode(ctx, c, m, err, func(d *decoder, m *osdv1.Bundle) prefetch.Bundle { return d.bundle(m, ino.Volume()) })
	if err != nil {
		return prefetch.Bundle{}, err
	}
	if err := offer.Complete(b.Files); err != nil {
		return prefetch.Bundle{}, c.bad("%v", err)
	}
	return b, nil
}

func (d *decoder) bundle(m *osdv1.Bundle, vol objstore.VolumeID) (b prefetch.Bundle) {
	inode := func(n uint64) objstore.Ino {
		if objstore.Ino(n).Volume() != vol {
			d.fail(objstore.Invalid, "inode %v is not in volume %d", objstore.Ino(n), vol)
		}
		return objstore.Ino(n)
	}
	b.Attr, b.Key = attrFromWire(m.GetAttr()), d.value(m.GetKey())
	b.Attr.Ino = inode(m.GetAttr().GetIno())
	for _, w := range m.GetDirs() {
		dir, cookie := prefetch.Dir{Ino: inode(w.GetIno()), Complete: w.GetComplete()}, uint64(0)
		for _, e := range w.GetEntries() {
			if e.GetCookie() <= cookie {
				d.fail(objstore.Invalid, "entries out of order")
			}
			dir.Entries, cookie = append(dir.Entries, d.entry(e)), e.GetCookie()
		}
		b.Dirs = append(b.Dirs, dir)
	}
	for _, w := range m.GetFiles() {
		f := prefetch.File{Ino: inode(w.GetIno()), Extents: d.extents(w.GetExtents())}
		for _, body := range w.GetBodies() {
			f.Bodies = append(f.Bodies, prefetch.Body{ID: d.chunk(body.GetId()), Data: body.GetData()})
		}
		b.Files = append(b.Files, f)
	}
	return b
}

func bundleToWire(b prefetch.Bundle) *osdv1.Bundle {
	m := &osdv1.Bundle{Attr: attrToWire(&b.Attr), Key: b.Key}
	for _, dir := range b.Dirs {
		m.Dirs = append(m.Dirs, &osdv1.Bundle_Dir{Ino: uint64(dir.Ino), Complete: dir.Complete, Entries: each(dir.Entries, entryToWire)})
	}
	for _, f := range b.Files {
		w := &osdv1.Bundle_File{Ino: uint64(f.Ino), Extents: extentsToWire(f.Extents)}
		for _, body := range f.Bodies {
			w.Bodies = append(w.Bodies, &osdv1.Bundle_Body{Id: chunkToWire(body.ID), Data: body.Data})
		}
		m.Files = append(m.Files, w)
	}
	return m
}

func (o *osdService) Prefetch(ctx context.Context, m *osdv1.InodeRequest) (*osdv1.Bundle, error) {
	var d decoder
	offered := d.chunks(m.GetOffered(), maxOffered)
	others := d.othersOf(objstore.Ino(m.GetIno()), m.GetOthers())
	if d.err != nil {
		return nil, d.err
	}
	b, err := o.of(ctx).Prefetch(prefetch.WithOthers(ctx, others), m.GetPg(), objstore.Ino(m.GetIno()))
	retained.OmitBodies(b.Files, offered)
	return bundleToWire(b), err
}

// othersOf accepts only inodes of one volume, because the checks of leases and of access cover only that.
func (d *decoder) othersOf(first objstore.Ino, numbers []uint64) (others []objstore.Ino) {
	if len(numbers) > prefetch.MaxOthers {
		d.fail(objstore.Invalid, "%d inodes in one bundle", len(numbers))
		return nil
	}
	for _, n := range numbers {
		if objstore.Ino(n).Volume() != first.Volume() {
			d.fail(objstore.Invalid, "inode %v is not in volume %d", objstore.Ino(n), first.Volume())
		}
		others = append(others, objstore.Ino(n))
	}
	return others
}

// Prefetch serves only the client's accounts.
func (t *subtree) Prefetch(ctx context.Context, pg uint32, ino objstore.Ino) (prefetch.Bundle, error) {
	if err := t.account(ctx, "read", ino.Volume()); err != nil {
		return prefetch.Bundle{}, err
	}
	return t.s.backend.Prefetch(ctx, pg, ino)
}
