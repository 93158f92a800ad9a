package mon

import (
	"context"

	"pillarbox/objstore"
)

// EnableQuotasCommand raises the cluster map to the format that quotas need.
var EnableQuotasCommand = []string{"quota", "enable"}

func (m *Monitor) cmdEnableQuotas(ctx context.Context, _ []string, options map[string]string) (any, error) {
	return m.change(ctx, options, func(cm *objstore.Map) error {
		cm.Enable(objstore.FeatureQuotas)
		return nil
	})
}
