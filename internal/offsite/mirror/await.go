package mirror

import (
	"context"
	"fmt"
	"time"
)

const awaitPoll = 50 * time.Millisecond

// AwaitRound returns when Run has copied everything that was committed before the call.
func (m *Mirror) AwaitRound(ctx context.Context) error {
	for called := time.Now(); !m.copiedAsOf().After(called); {
		select {
		case <-time.After(awaitPoll):
		case <-ctx.Done():
			return fmt.Errorf("wait for the cluster's newest changes: %w", context.Cause(ctx))
		}
	}
	return nil
}

func (m *Mirror) copiedAsOf() time.Time {
	m.endMu.Lock()
	defer m.endMu.Unlock()
	if len(m.ends) == 0 {
		return time.Time{}
	}
	return m.ends[len(m.ends)-1].asOf
}
