package mon

import (
	"context"

	"pillarbox/mon/healthcode"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/monapi"
)

const keyMailServerFaults = db.PrefixRecord + "mail-server-faults"

func reportMailServers(m *Monitor, ctx context.Context, req monapi.MailServerReport) (none monapi.None, _ error) {
	return none, recordHostFaults(ctx, m, keyMailServerFaults, req.Host, req.Faults)
}

// noteMailServers raises MAIL_SERVER_UNSAFE for all hosts of a cluster.
func noteMailServers(ctx context.Context, m *Monitor, st *monapi.Status) {
	if detail := describeHostFaults(ctx, m, keyMailServerFaults, "mail servers", "%s: %s"); len(detail) > 0 {
		status.Raise(st, healthcode.MailServerUnsafe, healthcode.Summary(healthcode.MailServerUnsafe), detail)
	}
}
