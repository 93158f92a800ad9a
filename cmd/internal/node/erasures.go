package node

import (
	"context"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/erase"
	"pillarbox/objstore/ship"
)

func (m *mount) serveErasures(s *adminapi.Server) {
	adminapi.ServeResult(s, adminapi.Erasures, func(ctx context.Context, _ none) (ship.Erasures, error) { return shipping.Erasures(ctx, m.Client) })
	adminapi.SaveErasure.Serve(s, m.audit, m.saveErasure)
	adminapi.ServeResult(s, adminapi.ListDirectories, func(ctx context.Context, _ none) (adminapi.Directories, error) {
		return erase.ListDirectories(ctx, m.Client)
	})
	adminapi.ServeResult(s, adminapi.DescribeDirectories, func(ctx context.Context, list []adminapi.Directory) ([]adminapi.Directory, error) {
		return erase.DescribeDirectories(ctx, m.Client, list)
	})
	adminapi.ServeResult(s, adminapi.WhyNotWriter, func(ctx context.Context, mark ship.Mark) (adminapi.NotWriter, error) {
		dataDir := ""
		if m.Local != nil {
			dataDir = m.Local.dir.Path
		}
		return shipping.WhyNotWriter(ctx, m.Client, dataDir, mark)
	})
}

func (m *mount) saveErasure(ctx context.Context, e ship.Erasure) (none, error) {
	if err := shipping.SaveErasure(ctx, m.Client, m.Command, e); err != nil {
		return none{}, err
	}
	if err := shipping.ReportBackupShortenings(ctx, m.Client, m.Command); err != nil {
		m.log.Warn("status will not show this erasure before the next backup", "err", err)
	}
	return none{}, nil
}
