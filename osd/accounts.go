package osd

import (
	"context"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// accountsEvery is the time between two updates of the account summaries.
const accountsEvery = time.Minute

// runAccounts keeps the account summaries of all replicas ready for a change of leader.
func (o *OSD) runAccounts(ctx context.Context) {
	for range wait.Ticks(ctx, accountsEvery) {
		for _, g := range o.replicas.Hosted() {
			if _, err := g.LoadAccounts(o.inBackground); err != nil {
				o.log.Debug("cannot summarize the accounts; retrying later", "pg", g.ID(), "err", err)
			}
		}
	}
}

// ledAccounts is replica.Group.LoadAccounts for a group that the OSD leads.
func (o *OSD) ledAccounts(pg uint32, pace func(step func() error) error) ([]objstore.VolumeID, error) {
	g, err := o.replicas.Group(pg)
	if err == nil {
		err = g.Status().Refusal
	}
	if err != nil {
		return nil, err
	}
	return g.LoadAccounts(pace)
}

// inBackground runs a step within the I/O budget.
func (o *OSD) inBackground(step func() error) error { return o.eng.Budget().Do(o.life, step) }
