package node

import (
	"context"
	"sync"

	"pillarbox/internal/offsite/shipping"
)

// expectBackups runs shipping.ExpectBackups in the background.
func (m *mount) expectBackups(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var task sync.WaitGroup
	task.Go(func() { shipping.ExpectBackups(ctx, m.Command, m.opt.HasBackupJob, m.log) })
	return func() { cancel(); task.Wait() }
}
