package osd

import (
	"context"
	"errors"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/volume"
	"pillarbox/osd/domains"
	"pillarbox/osd/internal/replica"
)

var _ quota.Reader = (*OSD)(nil)

// refreshPerAccount spaces the sums of a large domain: 10 seconds for 100,000 accounts.
const refreshPerAccount = 100 * time.Microsecond

// Usage implements quota.Reader.
func (o *OSD) Usage(_ context.Context, pg uint32, accounts []objstore.VolumeID) ([]quota.Usage, error) {
	list := make([]quota.Usage, len(accounts))
	for i, vol := range accounts {
		a, err := o.replicas.Account(pg, vol)
		if errors.Is(err, objstore.Corrupt) { // the damage may be in another part of the summary
			a.Usage, err = view(o, pg, func(v volume.View) (quota.Usage, error) { return replica.ReadUsage(v, vol) })
		}
		if err != nil && !objstore.Gone(err) {
			return nil, err
		}
		list[i] = a.Usage
	}
	return list, nil
}

// loadDomain implements domains.Loader. The leader of the root volume sums a domain,
// and the other OSDs fetch its result.
func (o *OSD) loadDomain(ctx context.Context, domain objstore.Ino) (u quota.Usage, refresh time.Duration, err error) {
	pg := o.Map().Group(objstore.RootVolume)
	u.Limit, err = view(o, pg, func(v volume.View) (quota.Amount, error) { return volume.Quota(v, domain) })
	if errors.Is(err, objstore.Elsewhere) || errors.Is(err, objstore.Unavailable) {
		err = o.readFromLeader(ctx, pg, func(ctx context.Context, r quota.Reader) error {
			s, err := r.Quotas(ctx, pg, domain)
			u = s.Domain
			return err
		})
		return u, domains.Refresh, err
	}
	if err != nil || u.Limit == (quota.Amount{}) {
		return u, domains.Refresh, err
	}
	dir, err := view(o, pg, func(v volume.View) (objstore.Attr, error) { return volume.GetAttr(v, domain) })
	if err != nil {
		return u, 0, err
	}
	accounts, err := o.domains.Accounts(dir, func() ([]objstore.VolumeID, error) { return o.accountsIn(pg, domain) })
	if err != nil {
		return u, 0, err
	}
	all, err := quota.ReadAll(ctx, accounts, o.Map().Group, o.groupUsage)
	for _, account := range all {
		u.Used.Add(account.Used)
	}
	return u, max(domains.Refresh, time.Duration(len(accounts))*refreshPerAccount), err
}

func (o *OSD) accountsIn(pg uint32, domain objstore.Ino) (accounts []objstore.VolumeID, _ error) {
	const pageSize = 1000
	for after := uint64(0); ; {
		page, err := view(o, pg, func(v volume.View) ([]objstore.DirEntry, error) {
			return volume.ReadDir(v, domain, after, pageSize, false)
		})
		for _, e := range page {
			if after = e.Cookie; e.Ino.Volume() != objstore.RootVolume {
				accounts = append(accounts, e.Ino.Volume())
			}
		}
		if err != nil || len(page) < pageSize {
			return accounts, err
		}
	}
}

func (o *OSD) groupUsage(ctx context.Context, pg uint32, batch []objstore.VolumeID) (list []quota.Usage, err error) {
	err = o.readFromLeader(ctx, pg, func(ctx context.Context, r quota.Reader) (err error) {
		list, err = r.Usage(ctx, pg, batch)
		return err
	})
	return list, err
}

func (o *OSD) readFromLeader(ctx context.Context, pg uint32, read func(context.Context, quota.Reader) error) error {
	return o.askLeader(ctx, pg, func(ctx context.Context, peer Peer) error {
		r, err := quota.ReaderOf(peer)
		if err != nil {
			return err
		}
		return read(ctx, r)
	})
}
