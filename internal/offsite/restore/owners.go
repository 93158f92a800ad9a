package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
)

// owners returns the FSIDs that a shipped store has had. Each takeover by a cluster adds one,
// even if it is interrupted.
func (s *source) owners(ctx context.Context) ([]string, error) {
	marks, err := s.found.Marks(ctx)
	fsids := []string{s.about.FSID}
	for _, m := range marks {
		if !slices.Contains(fsids, m.FSID) {
			fsids = append(fsids, m.FSID)
		}
	}
	return fsids, err
}

// locations are external pools, opened without the check of their owner marker. The first has the shipped data.
type locations []pool.Store

// openLocations opens the pools of Options.From and Options.Pools. It refuses one that does
// not belong to the shipped store.
func (r *driver) openLocations(ctx context.Context, s *source, shipped pool.Store) (locations, error) {
	owners, err := s.owners(ctx)
	if err != nil {
		return nil, err
	}
	all := locations{shipped}
	for _, p := range s.about.Map.Pools {
		file := r.opt.Pools[p.Name]
		if p.Outside == nil || p.Name == s.about.Pool {
			continue
		}
		if file == "" {
			return nil, errNeedsPool(p.Name)
		}
		store, _, err := shipping.OpenLocation(ctx, file)
		if err != nil {
			return nil, err
		}
		owner := make([]byte, len(s.about.FSID))
		if err := store.Get(ctx, pool.OwnerName, 0, owner); err != nil && !errors.Is(err, objstore.NotFound) {
			return nil, fmt.Errorf("read the owner marker of pool %s: %w", p.Name, err)
		}
		if !slices.Contains(owners, string(owner)) {
			return nil, fault.Foreign.Errorf("--pool %s=%s: the location does not belong to store %s; check its bucket and prefix", p.Name, file, s.about.FSID)
		}
		all = append(all, store)
	}
	return all, nil
}

// transfer gives the locations to another store. From their next start, the programs of the
// earlier owners can neither upload nor delete there. The caller has claimed the epoch after s.
func (all locations) transfer(ctx context.Context, s *source, fsid string) error {
	if err := s.found.Revoke(ctx); err != nil {
		return err
	}
	for _, store := range all {
		if err := store.Put(ctx, pool.OwnerName, []byte(fsid)); err != nil {
			return fmt.Errorf("write the pool's owner marker: %w", err)
		}
	}
	return nil
}

// checkPoolFiles fails unless the restore can read every external pool of shipped data.
func (r *driver) checkPoolFiles(s *source) error {
	for _, p := range s.about.Map.Pools {
		if s.found != nil && p.Outside != nil && p.Name != s.about.Pool && r.opt.Pools[p.Name] == "" {
			return errNeedsPool(p.Name)
		}
	}
	return nil
}

func errNeedsPool(name string) error {
	return fault.Usage.Errorf("the bodies in external pool %s need --pool %[1]s=FILE", name)
}
