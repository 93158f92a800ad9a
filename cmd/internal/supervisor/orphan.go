package supervisor

import (
	"context"
	"errors"

	"pillarbox/internal/host/datadir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore/fault"
)

// AbortOrphaned aborts the mount at point if its supervisor has died, but its worker has not exited.
//
// The kernel kills the worker together with the supervisor. A worker that is inside an invalidation
// then waits forever for a request that nobody answers (see supervisor.release). It keeps the
// connection open and the directory locked, so the mount hangs instead of failing.
func AbortOrphaned(ctx context.Context, point string) error {
	return mountpoint.AbortIf(point, func(dir string) bool {
		if !datadir.LockOutlivesHolder(dir) {
			return false
		}
		// A supervisor in another PID namespace only seems to have exited. Even if it is stopped, it still listens.
		_, err := adminapi.Outage.Call(ctx, adminapi.In(dir), adminapi.None{})
		return errors.Is(err, fault.NotRunning)
	})
}
