package osd

import (
	"context"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/lostgroup"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// closedAccounts finds the accounts that await their restore after 'pg give-up'. No account
// closes after that command, so a leader reads all accounts once, and then only the closed ones.
type closedAccounts struct {
	o     *OSD
	found atomic.Pointer[map[replacedGroup][]objstore.VolumeID]
}

// replacedGroup is one leadership of a group that was given up.
type replacedGroup struct {
	pg, stride         uint32
	generation, losses uint64
}

// ClosedAccounts counts the accounts that await their restore in the groups that the OSD leads,
// and the groups that it has yet to check for them. It does not read the disk.
func (o *OSD) ClosedAccounts() (accounts, uncheckedGroups int) {
	for _, g := range o.lost.groups() {
		vols, checked := o.lost.last(g)
		if accounts += len(vols); !checked {
			uncheckedGroups++
		}
	}
	return accounts, uncheckedGroups
}

func (c *closedAccounts) groups() (led []replacedGroup) {
	m := c.o.Map()
	if len(m.LostGroups) == 0 || m.Site.ReadOnly() {
		return nil
	}
	for _, g := range c.o.replicas.Hosted() {
		if loss, st := lostgroup.OfGroup(m, g.ID()), g.Status(); loss.Count > 0 && !loss.Unfinished() && st.Refusal == nil {
			led = append(led, replacedGroup{g.ID(), st.Span.Stride, st.Generation, loss.Count})
		}
	}
	return led
}

func (c *closedAccounts) last(g replacedGroup) (vols []objstore.VolumeID, checked bool) {
	if found := c.found.Load(); found != nil {
		vols, checked = (*found)[g]
	}
	return vols, checked
}

func (c *closedAccounts) run(ctx context.Context) {
	for range wait.Ticks(ctx, time.Second) {
		found := map[replacedGroup][]objstore.VolumeID{}
		for _, g := range c.groups() {
			if vols, err := c.check(g); err == nil {
				found[g] = vols
			} else {
				c.o.log.Debug("cannot look for accounts that await a restore; retrying", "pg", g.pg, "err", err)
			}
		}
		c.found.Store(&found)
	}
}

func (c *closedAccounts) check(g replacedGroup) (closed []objstore.VolumeID, err error) {
	vols, checked := c.last(g)
	if !checked {
		if vols, err = c.o.ledAccounts(g.pg, c.o.inBackground); err != nil {
			return nil, err
		}
	}
	for _, vol := range vols {
		waits, err := view(c.o, g.pg, func(v volume.View) (bool, error) { return awaitsRestore(v, vol) })
		if err != nil && !objstore.Gone(err) {
			return nil, err
		}
		if waits {
			closed = append(closed, vol)
		}
	}
	return closed, nil
}

func awaitsRestore(v volume.View, vol objstore.VolumeID) (bool, error) {
	top, err := volume.GetAttr(v, objstore.VolumeRoot(vol))
	if err != nil || !lostgroup.Closed(top) {
		return false, err
	}
	_, inUse, err := volume.NeedsName(v, vol)
	return inUse, err
}
