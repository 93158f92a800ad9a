package daemon

import (
	"context"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/osd"
)

// withdrawStepTime limits each step of withdraw. The rest of the cluster may be stopping too.
const withdrawStepTime = 2 * time.Second

// withdraw moves the work of a stopping OSD elsewhere while it still serves. The monitors mark
// it down first, so that no write waits for it and no leadership returns to it.
func (d *osdDaemon) withdraw(ctx context.Context, o *osd.OSD) {
	if err := d.awaitDown(ctx, o); err != nil {
		d.opt.Log.Info("stopping before the monitors have marked the OSD down", "err", err)
	}
	ctx, cancel := context.WithTimeout(ctx, withdrawStepTime)
	defer cancel()
	if err := o.HandOver(ctx); err != nil {
		d.opt.Log.Info("stopping before all placement groups have a new leader", "err", err)
	}
}

func (d *osdDaemon) awaitDown(ctx context.Context, o *osd.OSD) error {
	ctx, cancel := context.WithTimeout(ctx, withdrawStepTime)
	defer cancel()
	for range wait.Ticks(ctx, 10*time.Millisecond) {
		m := o.Map()
		if me := m.OSD(d.info.ID); me == nil || !me.Up || m.HasFlag(objstore.FlagNoDown) {
			return nil
		}
	}
	return context.Cause(ctx)
}
