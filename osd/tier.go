package osd

import (
	"context"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// The requests of tiering workers. Neither recalls a delegation, changes a volume's
// owner, or records the worker as caching the volume.

// ColdFiles returns files of a group that a tier rule wants moved. If there are any, the
// session in ctx holds a lease in the group afterwards, which protects its new chunks
// from the orphan collector.
func (o *OSD) ColdFiles(ctx context.Context, pg uint32, q objstore.ColdQuery) (objstore.ColdPage, error) {
	g, unlock, err := o.leading(pg)
	if err != nil {
		return objstore.ColdPage{}, err
	}
	at := g.moment(g.executed)
	unlock()
	page, err := o.tiers.Page(pg, q)
	if err != nil || len(page.Files) == 0 || o.opt.Peers == nil {
		return page, err
	}
	if err := g.clients.Join(ctx); err != nil {
		return objstore.ColdPage{}, err
	}
	// Until it commits, the ID of a small body may still go to other bytes. The wait
	// fails if the leadership has changed since before the scan.
	g.mu.RLock()
	at.index = g.executed
	g.mu.RUnlock()
	if err := g.wait(ctx, at); err != nil {
		return objstore.ColdPage{}, err
	}
	return page, nil
}

// Relocate commits a Pack or a MoveChunk for files that ColdFiles has listed.
func (o *OSD) Relocate(ctx context.Context, pg uint32, r objstore.Request, c objstore.Relocation) (objstore.Result, error) {
	g, err := o.group(pg)
	if err != nil {
		return objstore.Result{}, err
	}
	if err := g.checkHolds(c.Volume()); err != nil {
		return objstore.Result{}, err
	}
	if err := g.clients.AdmitRelocation(ctx, c.Volume()); err != nil {
		return objstore.Result{}, err
	}
	delta, res, at, err := g.relocate(ctx, r, c)
	if err != nil {
		return objstore.Result{}, err
	}
	if len(delta) > 0 {
		defer g.clients.Responded(c.Volume())
	}
	o.table.named(c)
	o.afterApply(delta)
	if o.opt.Peers != nil {
		ctx = o.life // the caches must be invalidated even if the worker has died
	}
	if err := g.durable(ctx, at); err != nil {
		return objstore.Result{}, err
	}
	// The worker's own host may cache the volume too. The attributes are left out, because
	// a delegation holder may have newer ones.
	_, err = g.clients.Invalidate(ctx, 0, objstore.Push{Volume: c.Volume(), Events: c.Relocated()})
	return res, err
}

// relocate logs a relocation, unless the request was executed before.
func (g *group) relocate(ctx context.Context, r objstore.Request, c objstore.Relocation) (delta volume.Delta, res objstore.Result, at moment, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.waitRoom(); err != nil {
		return nil, res, at, err
	}
	if err := g.canLead(); err != nil {
		return nil, res, at, err
	}
	if r.Session != 0 {
		if before, made, err := g.seen.result(&g.st, r); made || err != nil {
			return nil, before, g.moment(g.executed), err
		}
	}
	// The end of a lease is logged under mu. After it, the new chunk may have been collected.
	if lease, ok := objstore.LeaseOf(ctx); ok && !g.clients.MayChange(lease.Session) {
		return nil, res, at, fmt.Errorf("session %d has no lease in placement group %d: %w", lease.Session, g.id, objstore.Fenced)
	}
	delta, res, err = volume.ApplyWithTrash(&g.st, c, g.osd.hook.Now().UnixNano(), g.osd.trashPolicy())
	if err != nil || len(delta) == 0 {
		return nil, res, g.moment(g.executed), err
	}
	logged := delta
	if r.Session != 0 {
		logged = g.seen.keep(delta, r, res, g.osd.ticks.Load())
	}
	entry, err := g.clients.Propose(nil, r, c, logged) // without a lease, the owner stays
	return delta, res, g.moment(entry.Index), err
}

// tierStore implements tier.Store.
type tierStore struct{ *OSD }

func (s tierStore) Volumes(pg uint32) ([]objstore.VolumeID, error) {
	return s.findVolumes(pg, volume.IsRecordKey, false)
}
