package client

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// quotaTimeout bounds the delay of a write or statfs during an outage.
const quotaTimeout = 2 * time.Second

type unleasedKey struct{}

// unleased marks requests for which the leader records no lease. The client must not
// record one either, or it would take that lease for expired after a leader change.
func unleased(ctx context.Context) context.Context {
	return context.WithValue(ctx, unleasedKey{}, true)
}

// Quotas returns the quotas that apply to an inode. It returns none if the leader does
// not respond, because an outage must not look like an exceeded quota.
func (c *Client) Quotas(ctx context.Context, ino objstore.Ino) quota.Status {
	if !c.Map().Allows(objstore.FeatureQuotas) {
		return quota.Status{}
	}
	ctx, cancel := context.WithTimeout(unleased(ctx), quotaTimeout)
	defer cancel()
	s, err := askVolume(ctx, c, ino.Volume(), func(ctx context.Context, osd OSD, pg uint32) (quota.Status, error) {
		r, err := quota.ReaderOf(osd)
		if err != nil {
			return quota.Status{}, err
		}
		return r.Quotas(ctx, pg, ino)
	})
	if err != nil {
		c.opt.Log.Debug("cannot read the quotas", "inode", ino.String(), "err", err)
		return quota.Status{}
	}
	return s
}

// Usage returns the usage and quota of each account. With objstore.Unavailable, it still returns
// those of the available accounts.
func (c *Client) Usage(ctx context.Context, accounts []objstore.VolumeID) (map[objstore.VolumeID]quota.Usage, error) {
	for {
		var outage atomic.Pointer[error]
		all, err := quota.ReadAll(ctx, accounts, c.group, func(ctx context.Context, pg uint32, batch []objstore.VolumeID) ([]quota.Usage, error) {
			list, err := c.groupUsage(ctx, pg, batch)
			if errors.Is(err, objstore.Unavailable) {
				outage.Store(&err)
				return nil, nil
			}
			return list, err
		})
		if err == nil && outage.Load() != nil {
			return all, *outage.Load()
		}
		if !errors.Is(err, errMoved) {
			return all, err
		}
	}
}

func (c *Client) groupUsage(ctx context.Context, pg uint32, batch []objstore.VolumeID) ([]quota.Usage, error) {
	return ask(unleased(ctx), c, pg, func(ctx context.Context, osd OSD) ([]quota.Usage, error) {
		if slices.ContainsFunc(batch, func(v objstore.VolumeID) bool { return c.group(v) != pg }) {
			return nil, errMoved
		}
		r, err := quota.ReaderOf(osd)
		if err != nil {
			return nil, err
		}
		return r.Usage(ctx, pg, batch)
	})
}
