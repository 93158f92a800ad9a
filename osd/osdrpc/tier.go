package osdrpc

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/osd/osdrpc/osdv1"
)

// ColdFiles implements client.OSD.
func (c *Conn) ColdFiles(ctx context.Context, pg uint32, q objstore.ColdQuery) (objstore.ColdPage, error) {
	req := &osdv1.ColdFilesRequest{Pg: pg, Worker: q.Worker, From: uint32(q.From), Only: q.Only, Spread: q.Spread, HasKeys: q.HasKeys, External: numbers[uint32](q.External)}
	m, err := c.osd().ColdFiles(ctx, req)
	if err != nil {
		return objstore.ColdPage{}, c.fail(ctx, err)
	}
	var d decoder
	page := objstore.ColdPage{Volume: d.volume(m.GetVolume()), Pool: int(m.GetPool()), Key: d.value(m.GetKey()), Next: d.volume(m.GetNext())}
	page.Files = d.coldFiles(m.GetFiles())
	if d.err != nil {
		return objstore.ColdPage{}, c.bad("%v", d.err)
	}
	return page, nil
}

// Relocate implements client.OSD.
func (c *Conn) Relocate(ctx context.Context, pg uint32, r objstore.Request, ch objstore.Relocation) (objstore.Result, error) {
	change, err := changeToWire(ch)
	if err != nil {
		return objstore.Result{}, err
	}
	m, err := c.osd().Relocate(ctx, &osdv1.RelocateRequest{Pg: pg, Request: requestToWire(r), Change: change})
	return decode(ctx, c, m, err, (*decoder).result)
}

func (o *osdService) ColdFiles(ctx context.Context, m *osdv1.ColdFilesRequest) (*osdv1.ColdFilesResponse, error) {
	var d decoder
	q := objstore.ColdQuery{Worker: m.GetWorker(), From: d.volume(m.GetFrom()), Only: m.GetOnly(), Spread: m.GetSpread(), HasKeys: m.GetHasKeys(), SkipHeld: isMailHost(ctx)}
	d.list("pools", len(m.GetExternal()), objstore.MaxDataPool)
	if d.err != nil {
		return nil, d.err
	}
	q.External = numbers[int](m.GetExternal())
	page, err := o.of(ctx).ColdFiles(ctx, m.GetPg(), q)
	if err != nil {
		return nil, err
	}
	return &osdv1.ColdFilesResponse{
		Volume: uint32(page.Volume), Pool: uint32(page.Pool), Key: page.Key, Files: coldFilesToWire(page.Files), Next: uint32(page.Next),
	}, nil
}

func coldFilesToWire(files []objstore.ColdFile) (list []*osdv1.ColdFile) {
	for _, f := range files {
		list = append(list, &osdv1.ColdFile{Ino: uint64(f.Ino), Extents: extentsToWire(f.Extents)})
	}
	return list
}

func (d *decoder) coldFiles(list []*osdv1.ColdFile) []objstore.ColdFile {
	return bounded(d, "files", list, objstore.MaxColdFiles, func(f *osdv1.ColdFile) objstore.ColdFile {
		return objstore.ColdFile{Ino: objstore.Ino(f.GetIno()), Extents: d.extents(f.GetExtents())}
	})
}

func (o *osdService) Relocate(ctx context.Context, m *osdv1.RelocateRequest) (*osdv1.Result, error) {
	var d decoder
	c, ok := d.change(m.GetChange()).(objstore.Relocation)
	if d.err == nil && !ok {
		d.fail(objstore.Invalid, "the change is not a relocation")
	}
	if d.err != nil {
		return nil, d.err
	}
	res, err := o.of(ctx).Relocate(ctx, m.GetPg(), requestFor(ctx, m.GetRequest(), c), c)
	return resultToWire(&res), err
}

// requestFor decodes the request of a change, and marks a mail host's relocation.
func requestFor(ctx context.Context, m *osdv1.Request, c objstore.Change) objstore.Request {
	r := requestFromWire(m)
	if _, moves := c.(objstore.Relocation); moves {
		r.MailHost = isMailHost(ctx)
	}
	return r
}

var errRestrictedTiering = fmt.Errorf("a client that is restricted to a directory cannot move cold files: %w", objstore.NotPermitted)

func (t *subtree) ColdFiles(context.Context, uint32, objstore.ColdQuery) (objstore.ColdPage, error) {
	return objstore.ColdPage{}, errRestrictedTiering
}

func (t *subtree) Relocate(context.Context, uint32, objstore.Request, objstore.Relocation) (objstore.Result, error) {
	return objstore.Result{}, errRestrictedTiering
}
