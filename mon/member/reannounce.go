package member

import (
	"context"
	"errors"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/mon/monrpc"
	"pillarbox/objstore"
)

// Reannounce tells the monitors that an OSD which they have marked down is running. It retries
// while they are unavailable, because no later map may come to prompt another attempt.
func (m *Member) Reannounce(ctx context.Context, info objstore.OSDInfo) error {
	for {
		_, err := m.Mons.Boot(ctx, info)
		if !errors.Is(err, monrpc.ErrAway) {
			return err
		}
		if wait.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}
