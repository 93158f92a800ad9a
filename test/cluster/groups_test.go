package cluster

import (
	"errors"
	"log/slog"

	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// fewGroups is a number of metadata groups that still lets each of a few OSDs lead several.
const fewGroups = 16

// startWithGroups makes found create a meta pool of n groups instead of 64, except in a
// soak run. Each group costs CPU time whenever a daemon or a mount starts or fails.
func (c *cluster) startWithGroups(n int) { c.firstMetaGroups = harness.Soak(n, 0) }

// lowerMetaGroups edits the map of a monitor that has never run, because no command lowers the number.
func (c *cluster) lowerMetaGroups() {
	c.t.Helper()
	m, err := mon.Open(c.t.Context(), mon.Options{
		Dir: c.path("mon.a/mon"), Cluster: true, Log: slog.New(slog.DiscardHandler),
		Peer: &mon.Peer{Name: "mon.a", Addr: harness.FreePort(c.t), TLS: c.path("mon.a")},
	})
	succeeds(c.t, err)
	_, err = m.Update(c.t.Context(), func(cm *objstore.Map) error {
		cm.Meta().PGs = c.firstMetaGroups
		return nil
	})
	succeeds(c.t, errors.Join(err, m.Close()))
}
