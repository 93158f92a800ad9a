package daemon

import (
	"context"
	"net"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/osd"
)

// preferWitnessMonitor keeps an OSD of two servers connected to the witness's monitor. Only that
// one stays reachable and in the quorum when either server or their link fails.
func (d *osdDaemon) preferWitnessMonitor(ctx context.Context, o *osd.OSD) {
	for range wait.Ticks(ctx, 2*time.Second) {
		if addr := witnessMonitor(o.Map()); addr != "" {
			if err := d.self.Mons.Prefer(ctx, addr); err != nil {
				d.opt.Log.Debug("cannot use the witness's monitor", "addr", addr, "err", err)
			}
		}
	}
}

// witnessMonitor returns the address of a monitor on the running witness's host, or "".
func witnessMonitor(m *objstore.Map) string {
	w := m.Witness()
	if w == nil || !w.Up || !m.TwoServers() {
		return ""
	}
	witness, _, _ := net.SplitHostPort(w.Addr) // an invalid address matches no monitor
	for _, mon := range m.Mons {
		if host, _, err := net.SplitHostPort(mon.Addr); err == nil && host == witness {
			return mon.Addr
		}
	}
	return ""
}
