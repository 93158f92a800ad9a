package osd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/replica"
	"pillarbox/osd/tier"
)

// The requests of tiering workers. Neither recalls a delegation, changes a volume's
// owner, or records the worker as caching the volume.

// ColdFiles returns files of a group that a tier rule wants moved. If there are any, the
// session in ctx holds a lease in the group afterwards, which protects its new chunks
// from the orphan collector.
func (o *OSD) ColdFiles(ctx context.Context, pg uint32, q objstore.ColdQuery) (objstore.ColdPage, error) {
	g, err := o.replicas.Group(pg)
	if err != nil {
		return objstore.ColdPage{}, err
	}
	at, err := g.Position()
	if err != nil || o.readOnlySite() {
		return objstore.ColdPage{}, err
	}
	page, err := o.tiers.Page(pg, q)
	if err != nil || len(page.Files) == 0 {
		return page, err
	}
	if err := o.topology.protectWorker(ctx, g, at); err != nil {
		return objstore.ColdPage{}, err
	}
	return page, nil
}

// TierStalled returns why no worker can apply the tier rules, or "". It takes the OSD's current Stats.
func (o *OSD) TierStalled(st Stats) string {
	return o.tiers.Stalled(st.Leads > 0 && !o.readOnlySite())
}

// Relocate commits a change for files that ColdFiles or PlainFiles has listed.
func (o *OSD) Relocate(ctx context.Context, pg uint32, r objstore.Request, c objstore.Relocation) (objstore.Result, error) {
	g, err := o.replicas.Group(pg)
	if err != nil {
		return objstore.Result{}, err
	}
	if err := cmp.Or(g.CheckHolds(c.Volume()), o.checkMover(pg, r, c)); err != nil {
		return objstore.Result{}, err
	}
	if err := g.Clients().AdmitRelocation(ctx, c.Volume()); err != nil {
		return objstore.Result{}, err
	}
	if grows(c) {
		if err := o.makeRoom(); err != nil {
			return objstore.Result{}, err
		}
	}
	delta, res, at, err := g.Relocate(leaseIn(ctx), r, c)
	if err != nil {
		return objstore.Result{}, err
	}
	if len(delta) > 0 {
		defer g.Clients().Responded(c.Volume())
	}
	o.eng.NoteNamed(c)
	o.afterApply(delta)
	ctx = o.topology.notifyContext(ctx)
	if err := g.AwaitDurable(ctx, at); err != nil {
		return objstore.Result{}, err
	}
	// The worker's own host may cache the volume too. The attributes are left out, because
	// a delegation holder may have newer ones.
	_, err = g.Clients().Invalidate(ctx, 0, objstore.Push{Volume: c.Volume(), Events: c.Relocated()})
	return res, err
}

// checkMover keeps mail hosts from moving held mail. An OSD has no keys, and so cannot verify the copy.
func (o *OSD) checkMover(pg uint32, r objstore.Request, c objstore.Change) error {
	if !r.MailHost || len(o.Map().Holds) == 0 {
		return nil
	}
	return o.View(pg, func(v volume.View) error {
		held, err := events{o: o}.TrashPolicy().Held(v, c.Volume())
		if held {
			return fmt.Errorf("the account is under a hold, and only an admin's credentials can move its mail: %w", objstore.NotPermitted)
		}
		return err
	})
}

// tierStore implements tier.Store and plaintext.Store.
type tierStore struct{ *OSD }

func (s tierStore) Volumes(pg uint32) ([]objstore.VolumeID, error) {
	return s.ledAccounts(pg, s.inBackground)
}

func (s tierStore) View(pg uint32, fn func(volume.View) error) error {
	return s.inBackground(func() error { return s.OSD.View(pg, fn) })
}

func (s tierStore) Domain(pg uint32, vol objstore.VolumeID) (objstore.Ino, error) {
	a, err := s.replicas.Account(pg, vol)
	return a.Domain, err
}

func (s tierStore) Ancestors(pg uint32, vol objstore.VolumeID) (objstore.Ancestors, error) {
	a, err := s.replicas.Account(pg, vol)
	return a.Above, err
}

func (s tierStore) Summary(pg uint32, vol objstore.VolumeID) (tier.Summary, error) {
	a, err := s.replicas.Account(pg, vol)
	return tier.Summary{Domain: a.Domain, Above: a.Above, Bytes: a.Usage.Used.Bytes, Bucket: a.Bucket}, err
}

func (s tierStore) Predecessor(pg uint32) (time.Time, objstore.TierRules) {
	g, err := s.replicas.Group(pg)
	if err != nil {
		return time.Time{}, nil
	}
	return g.Predecessor()
}

func (s tierStore) Replicas() *replica.Set { return s.replicas }

func (s tierStore) ReadOnlySite() bool { return s.readOnlySite() }

func (s tierStore) Held(pg uint32, vol objstore.VolumeID) bool { return s.underHold(pg, vol) }

func (s tierStore) ProtectWorker(ctx context.Context, g *replica.Group, since replica.Position) error {
	return s.topology.protectWorker(ctx, g, since)
}
