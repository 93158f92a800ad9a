package mon

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/release"
	"pillarbox/internal/core/wait"
	"pillarbox/mon/internal/etcddb"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// firstPreserving is the first release whose mounts and OSDs keep the earlier text of overwritten mail.
const firstPreserving = "0.8-dev"

// preservedSince returns the right value of objstore.TrashHistory.PreservedSince.
func preservedSince(cm *objstore.Map, reports map[int]monapi.Report, clients []monapi.ClientInfo, now time.Time) int64 {
	for _, o := range cm.OSDs {
		if o.Up && release.Before(reports[o.ID].Version, firstPreserving) {
			return 0
		}
	}
	since := cm.TrashHistory.PreservedSince
	for _, c := range clients {
		switch {
		case c.Kind != monapi.MountClient || !release.Before(c.Version, firstPreserving):
		case c.Connected:
			return 0
		case since != 0: // it may have come and gone since the last check
			since = max(since, c.LastContact.UnixNano())
		}
	}
	if since == 0 {
		return now.UnixNano()
	}
	return since
}

// recordPreserved leaves the value of a standby to its primary.
func recordPreserved(ctx context.Context, m *Monitor) error {
	local := etcddb.WithLocalReads(ctx)
	cm, _, reports, err := m.sharedState(local)
	if err != nil || cm.Site.Receives() {
		return err
	}
	clients, _, err := m.Access.ReadClients(local, clientv3.WithSerializable())
	if err != nil || preservedSince(cm, reports, clients, m.now()) == cm.TrashHistory.PreservedSince {
		return err
	}
	_, err = m.Update(ctx, func(cm *objstore.Map) error {
		cm.TrashHistory.PreservedSince = preservedSince(cm, reports, clients, m.now())
		return nil
	})
	return err
}

// keepPreservedRecorded first gives running programs the time to connect.
func keepPreservedRecorded(ctx context.Context, m *Monitor) {
	const interval = 2 * time.Second
	if wait.Sleep(ctx, settleTime) != nil {
		return
	}
	for range wait.Ticks(ctx, interval) {
		attempt, cancel := context.WithTimeout(ctx, settleTime)
		if err := recordPreserved(attempt, m); err != nil {
			m.log.Debug("cannot record whether all programs keep overwritten mail", "err", err) // health names a missing quorum
		}
		cancel()
	}
}
