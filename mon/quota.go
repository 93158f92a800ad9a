package mon

import (
	"pillarbox/internal/core/moncmd"
	"pillarbox/objstore"
)

// EnableQuotasCommand raises the cluster map to the format that quotas need.
var EnableQuotasCommand = moncmd.QuotaEnable.Words()

func enableQuotas(cm *objstore.Map, _ moncmd.Switch) error {
	cm.Enable(moncmd.QuotaEnable.Feature)
	return nil
}
