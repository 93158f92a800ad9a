package mon

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/status"
	"pillarbox/objstore"
)

// EnableQuotasCommand raises the cluster map to the format that quotas need.
var EnableQuotasCommand = moncmd.QuotaEnable.Words()

func enableQuotas(cm *objstore.Map, _ moncmd.Switch) error {
	cm.Enable(moncmd.QuotaEnable.Feature)
	return nil
}

// keyQuotaWarnings holds a moncmd.QuotaWarnings. Without it, health warns of all quotas.
const keyQuotaWarnings = db.PrefixRecord + "quota-warnings"

func setQuotaWarnings(m *Monitor, ctx context.Context, req moncmd.QuotaWarnings) (moncmd.QuotaWarnings, error) {
	return req, db.WriteRecord(ctx, database{m}, keyQuotaWarnings, req)
}

// NoteQuotas raises QUOTA_NEARFULL from the reports in st. If it cannot read the admin's
// choice, it warns of all quotas.
func (m *Monitor) NoteQuotas(ctx context.Context, st *Status) {
	scope := moncmd.WarnOfAll
	if choice, err := db.ReadRecord[moncmd.QuotaWarnings](ctx, database{m}, keyQuotaWarnings, clientv3.WithSerializable()); err != nil {
		m.log.Debug("cannot read the scope of quota warnings", "err", err)
	} else if choice != nil {
		scope = choice.Scope
	}
	if scope != moncmd.WarnOfNone {
		status.CheckQuotas(st, scope != moncmd.WarnOfDomains)
	}
}
