package setup

import (
	"cmp"
	"context"
	"errors"
)

// RunBackup runs this host's backup job, and waits for its end.
func RunBackup(ctx context.Context) error {
	unit := backupService.unit()
	if starting(ctx, unit) {
		_ = systemctl(ctx, "start", unit) // this only waits for a run that has begun too early
	}
	if err := systemctl(ctx, "start", unit); err != nil {
		return errors.New("the backup has failed: " + cmp.Or(lastLogLine(ctx, unit), err.Error()))
	}
	return nil
}
