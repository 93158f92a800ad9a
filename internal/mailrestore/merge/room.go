package merge

import (
	"context"
	"fmt"
	"path"
	"sync"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// checkRoom refuses an amount that would fill the store's disks or a quota, and books any other.
func (s *Sequence) checkRoom(ctx context.Context, account string, need quota.Amount) error {
	if s.NeedsSpace {
		space, err := s.mount.Store.StatFS(ctx)
		if err != nil {
			return fmt.Errorf("read the store's free space: %w", err)
		}
		if err := mailmerge.CheckSpace(space, need); err != nil {
			return err
		}
	}
	_, dir, err := s.mount.nearest(ctx, account)
	if err != nil {
		return err
	}
	q, err := s.Quotas(ctx, dir.Ino)
	if err != nil {
		return err
	}
	return s.booked.add(account, q.Status, need)
}

// Quotas returns the limits of a domain or an account, which may be removed.
func (s *Sequence) Quotas(ctx context.Context, dir objstore.Ino) (Quotas, error) {
	if dir == objstore.VolumeRoot(objstore.RootVolume) {
		return Quotas{}, nil
	}
	q, err := s.mount.Quotas(ctx, dir)
	if err != nil {
		return q, fmt.Errorf("read the quotas: %w", err)
	}
	return q, nil
}

// domainOf returns the directory above an account and its hashed levels.
func domainOf(account string) string {
	dir := path.Dir(account)
	for objstore.IsHashName(path.Base(dir)) && dir != path.Dir(dir) {
		dir = path.Dir(dir)
	}
	return dir
}

// bookings adds up the plans of a command, by account and by domain. The store's figures
// would not do: a dry run does not change them, and those of a domain lag.
type bookings struct {
	mu    sync.Mutex
	byDir map[string]booking
}

type booking struct{ before, added quota.Amount }

// add books an amount if it fits.
func (b *bookings) add(account string, s quota.Status, need quota.Amount) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	domain := domainOf(account)
	own, err := b.with(account, "the account's quota", s.Account, need)
	if err != nil {
		return err
	}
	shared, err := b.with(domain, "the domain's quota", s.Domain, need)
	if err != nil {
		return err
	}
	if b.byDir == nil {
		b.byDir = map[string]booking{}
	}
	b.byDir[account], b.byDir[domain] = own, shared
	return nil
}

func (b *bookings) with(dir, name string, now quota.Usage, need quota.Amount) (booking, error) {
	sum, known := b.byDir[dir]
	if !known {
		sum.before = now.Used
	}
	sum.added.Add(need)
	if err := mailmerge.CheckRoom(name, quota.Usage{Limit: now.Limit, Used: sum.before}, sum.added); err != nil {
		return sum, err
	}
	return sum, mailmerge.CheckRoom(name, now, need) // deliveries have continued
}
