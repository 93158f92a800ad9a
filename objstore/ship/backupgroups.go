package ship

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Groups is a backup's record of a cluster's placement groups. Each group has its own
// history, and can go back in time or fail while the others do not.
type Groups struct {
	Store     string   `json:"store"`     // the FSID of the cluster that has the bookmarks
	Bookmarks []uint64 `json:"bookmarks"` // by group; 0 for none

	// Skipped lists the groups that could not be read. The backup has their accounts
	// as an earlier backup had them, which is not older than SkippedSince.
	Skipped      []uint32  `json:"skipped,omitempty"`
	SkippedSince time.Time `json:"skipped_since,omitzero"`
}

// GroupTracker checks the history of each group during a ClusterSource.Walk.
type GroupTracker interface {
	// Begin precedes each walk. Location is the ID of the owner marker. Previous is the last
	// backup with a record of the groups, or else one without. It is empty in a new location.
	Begin(location string, previous *Backup) error
	// End follows a successful walk. It also returns the volumes that the walk could not read.
	End() (Groups, []objstore.VolumeID)
}

// walk passes the cluster's volumes to c. Times are those of the earlier backups.
func (c *clusterWriter) walk(ctx context.Context, src ClusterSource, base *Backup, times []time.Time) error {
	if src.Groups == nil {
		return src.Walk(ctx, c)
	}
	previous, err := c.w.lastWithGroups(ctx, times)
	if err != nil {
		return err
	}
	if err := src.Groups.Begin(c.w.mark.ID, cmp.Or(previous, base)); err != nil {
		return err
	}
	if err := src.Walk(ctx, c); err != nil {
		return err
	}
	groups, unread := src.Groups.End()
	if len(groups.Skipped) > 0 {
		groups.SkippedSince = cmp.Or(base.Groups.SkippedSince, base.Time)
	}
	c.w.backup.Groups = groups
	return c.carryOver(ctx, base, unread)
}

// lastWithGroups passes over the backups of older releases, and those that cannot be restored.
// It returns nil if none is left.
func (bs *Backups) lastWithGroups(ctx context.Context, sorted []time.Time) (*Backup, error) {
	times, err := bs.inOrder(ctx, sorted)
	if err != nil {
		return nil, err
	}
	for _, t := range slices.Backward(times) {
		b, err := bs.Get(ctx, t)
		if errors.Is(err, objstore.Corrupt) {
			continue
		}
		if err != nil || b.Groups.Store != "" {
			return b, err
		}
	}
	return nil, nil
}

// carryOver adds volumes as the base has them, with their share of its log.
func (c *clusterWriter) carryOver(ctx context.Context, base *Backup, volumes []objstore.VolumeID) error {
	carried := map[objstore.VolumeID]bool{}
	for _, id := range volumes {
		if entry := c.base[id]; entry != nil {
			c.done[id], carried[id] = entry, true
		}
	}
	if len(carried) == 0 {
		return nil
	}
	var log []volume.Delta
	err := c.w.eachWrite(ctx, base.logParts(), func(w volume.Write) error {
		if id, ok := volume.KeyVolume(w.Key); ok && carried[id] {
			log = append(log, volume.Delta{w})
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := c.w.putState(ctx, each(merge(log))); err != nil {
		return err
	}
	return c.w.eachChunk(ctx, base.Index, func(id objstore.ChunkID, held heldChunk) {
		if carried[id.Ino.Volume()] {
			c.w.copied[id] = held
		}
	})
}
