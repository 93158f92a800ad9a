package desk

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/ops/account"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// An erasure may run on any host, so the desk looks for itself whether its exports and searches have outlived their accounts.

const sweepInterval = 10 * time.Second

// Origin is the account from which a job has read mail.
type Origin struct {
	Account objstore.Identity `json:"account"` // zero for a removed one
	Time    time.Time         `json:"time"`    // before the reading
}

func (d *Desk) originOf(ctx context.Context, name account.Name) (Origin, error) {
	now := time.Now()
	top, err := d.Store.Stat(ctx, name)
	return Origin{objstore.IdentityOf(top), now}, err
}

// wasErased also counts a destroyed key.
func (d *Desk) wasErased(ctx context.Context, name account.Name, o Origin) (bool, error) {
	records, err := admin.Erasures(ctx, d.Store.Point)
	return slices.ContainsFunc(records, func(e ship.Erasure) bool {
		byIdentity := slices.Contains(e.Dirs, o.Account)
		laterByName := e.Time.After(o.Time) && e.Covers(string(name))
		return e.InForce() && (byIdentity || laterByName)
	}), err
}

// dropIfOrphaned deletes the zip of an export, unless its account is still in its place. An account that has left it may be erased under another name.
func (d *Desk) dropIfOrphaned(ctx context.Context, j Job) error {
	if _, err := os.Stat(d.zipOf(j.ID)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	name, origin := account.Name(j.Account), j.Result.Export.Origin
	now, err := d.originOf(ctx, name)
	if err != nil {
		return err
	}
	if now.Account == origin.Account {
		if erased, err := d.wasErased(ctx, name, origin); err != nil || !erased {
			return err
		}
	}
	return os.RemoveAll(d.zipOf(j.ID))
}

func (d *Desk) sweepExports(ctx context.Context) {
	for {
		for _, j := range d.jobs.All() {
			if j.Result.Export == nil {
				continue
			}
			if err := d.dropIfOrphaned(ctx, j); err != nil && ctx.Err() == nil {
				d.Log.Warn("cannot check whether the account of an export still exists", "job", j.ID, "err", err)
			}
		}
		if wait.Sleep(ctx, sweepInterval) != nil {
			return
		}
	}
}
