package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"pillarbox/internal/core/moncmd"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const expectRetry = time.Minute

// expectBackups tells the monitors in the background that a backup job is configured.
func (m *mount) expectBackups(ctx context.Context) (stop func()) {
	if !m.opt.ExpectBackups {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var task sync.WaitGroup
	task.Go(func() {
		for {
			err := moncmd.BackupExpected.Send(ctx, m.Command, moncmd.None{}, &moncmd.None{})
			if olderMonitor := errors.Is(err, objstore.Invalid); err == nil || olderMonitor || ctx.Err() != nil {
				return
			}
			m.log.Warn("health cannot report a backup job that never runs", "err", err)
			if errors.Is(err, objstore.NotPermitted) || wait.Sleep(ctx, expectRetry) != nil {
				return
			}
		}
	})
	return func() { cancel(); task.Wait() }
}
