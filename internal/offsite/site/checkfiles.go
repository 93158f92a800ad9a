package site

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"pillarbox/internal/offsite"
	"pillarbox/objstore"
)

// CheckFiles has the leader of each group look for missing bodies and inconsistent volumes, which
// health then reports. It reads no body. It must follow Finish, because OSDs check nothing during a restore.
func (c *Cluster) CheckFiles(ctx context.Context) error {
	finished := c.Map()
	unchecked := offsite.GroupsOf(finished)
	return offsite.Retry(ctx, commandTime, func() error {
		checked := c.checkGroups(ctx, unchecked)
		unchecked = slices.DeleteFunc(unchecked, func(pg uint32) bool { return checked[pg] >= finished.Epoch })
		if len(unchecked) > 0 {
			return fmt.Errorf("placement groups %v were not checked: %w", unchecked, objstore.Unavailable)
		}
		return nil
	})
}

// checkGroups returns, for each group that its leader has checked, the map epoch of the check.
func (c *Cluster) checkGroups(ctx context.Context, pgs []uint32) map[uint32]uint64 {
	var mu sync.Mutex
	var requests sync.WaitGroup
	epochs := map[uint32]uint64{}
	for _, o := range c.Map().OSDs {
		conn, err := c.conn.Conns.Conn(o.ID)
		if err != nil || !o.Up {
			continue
		}
		requests.Go(func() {
			found, err := conn.ScrubGroups(ctx, pgs)
			if err != nil {
				c.Log.Debug("an OSD has not checked its files", "osd", o.ID, "err", err)
			}
			mu.Lock()
			defer mu.Unlock()
			for pg, epoch := range found.FilesChecked {
				epochs[pg] = max(epochs[pg], epoch)
			}
		})
	}
	requests.Wait()
	return epochs
}
