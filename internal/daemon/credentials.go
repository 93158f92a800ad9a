package daemon

import (
	"context"
	"errors"
	"sync"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const credentialInterval = 2 * time.Second

// whileAccepted returns a context that ends when the monitors reject the cluster's
// credentials. OSDs only look unreachable to a revoked client, so a job would wait for them.
// Stop ends the context, and replaces the job's error with the rejection, if there was one.
func whileAccepted(ctx context.Context, cluster *stack.Cluster) (_ context.Context, stop func(error) error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var checker sync.WaitGroup
	checker.Go(func() {
		for range wait.Ticks(ctx, credentialInterval) {
			if _, err := cluster.Member.Mons.Map(ctx); errors.Is(err, objstore.NotPermitted) {
				cancel(err)
			}
		}
	})
	return ctx, func(err error) error {
		cancel(nil)
		checker.Wait()
		if cause := context.Cause(ctx); err != nil && errors.Is(cause, objstore.NotPermitted) {
			return cause
		}
		return err
	}
}
