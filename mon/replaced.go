package mon

import (
	"cmp"
	"context"

	"pillarbox/internal/core/moncmd"
	"pillarbox/objstore"
)

// markReplaced makes the cluster read-only, because a restored store has taken over its external pool.
func markReplaced(m *Monitor, ctx context.Context, _ moncmd.None) (none moncmd.None, _ error) {
	if cm, err := m.Map(ctx); err != nil || cm.Site.ReadOnly() {
		return none, err
	}
	return none, m.access.Audited(ctx, moncmd.ShipReplaced.Name, func() error {
		_, err := m.update(ctx, true, func(cm *objstore.Map) error {
			if s := &cm.Site; !s.ReadOnly() {
				s.Role, s.Source, s.Since, s.Peer = objstore.SiteSuperseded, moncmd.SourceReplaced, cm.Epoch+1, cmp.Or(s.Peer, cm.FSID)
				cm.Enable(objstore.FeatureSites)
			}
			return nil
		})
		return err
	})
}

// fenceIsReadable reports whether cm comes from markReplaced, and every daemon is known to read it.
// The fence must not wait for the daemons of a lost server.
func fenceIsReadable(cm *objstore.Map) bool {
	return cm.Site.Source == moncmd.SourceReplaced && cm.DaemonFormat >= cm.Format
}
