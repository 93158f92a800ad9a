package mirror

import (
	"context"
	"fmt"
	"time"

	"pillarbox/internal/core/wait"
)

const awaitPoll = 50 * time.Millisecond

// AwaitRound returns when Run has copied everything that was committed before the call.
func (m *Mirror) AwaitRound(ctx context.Context) error {
	for called := time.Now(); !m.copiedAsOf().After(called); {
		if err := wait.Sleep(ctx, awaitPoll); err != nil {
			return fmt.Errorf("wait for the cluster's newest changes: %w", err)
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
