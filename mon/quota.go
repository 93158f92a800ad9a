package mon

import (
	"context"

	"pillarbox/internal/moncmd"
	"pillarbox/objstore"
)

// EnableQuotasCommand raises the cluster map to the format that quotas need.
var EnableQuotasCommand = moncmd.QuotaEnable.Words()

func (m *Monitor) cmdEnableQuotas(ctx context.Context, req moncmd.Switch) (Changed, error) {
	return m.change(ctx, req.Force, func(cm *objstore.Map) error {
		cm.Enable(moncmd.QuotaEnable.Feature)
		return nil
	})
}
