package node

import (
	"context"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/objstore"
)

func (m *mount) tierRules(ctx context.Context, _ none) (adminapi.TierSettings, error) {
	cm, err := m.latestMap(ctx)
	if err != nil {
		return adminapi.TierSettings{}, err
	}
	s := adminapi.TierSettings{Rules: cm.Tier, Pools: map[int]adminapi.TierPool{}}
	s.Shipped = cm.HasFlag(objstore.FlagShipped) || m.Local != nil && m.Local.Shipping.OmitsBodies()
	for _, p := range cm.Pools {
		if p.Kind == objstore.DataPool {
			s.Pools[p.ID] = adminapi.TierPool{Name: p.Name, External: p.Outside != nil}
		}
	}
	return s, nil
}

// startTiering starts the mount's tiering worker. A read-only mount has none.
func (m *mount) startTiering(ctx context.Context) (stop func()) {
	if m.opt.ReadOnly {
		return func() {}
	}
	return m.StartTiering(ctx)
}
