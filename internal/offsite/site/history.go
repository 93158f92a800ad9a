package site

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/offsite"
	"pillarbox/internal/siteapi"
	"pillarbox/objstore"
	"pillarbox/osd"
)

// A primary cannot see that it has gone back in time, so the standby checks that. Before a lane
// commits what it has read, it advances a bookmark in the primary's group. A group that has the
// bookmark therefore has everything that the lane has committed.

var errForked = errors.New("the primary has lost changes that the standby has; see 'pillarbox health detail' at the standby")

// checkBookmark is offsite.Source.Bookmark with the lane's count.
func (l *lane) checkBookmark(ctx context.Context, pg uint32, read osd.Entry) error {
	count, err := l.from.Bookmark(ctx, l.fromMap, pg, l.id.ID, l.bookmark, read)
	switch {
	case errors.Is(err, objstore.Unsupported) && l.bookmark == 0: // the leader runs an older release
		return nil
	case errors.Is(err, objstore.Unsupported):
		return fmt.Errorf("the leader of placement group %d at the primary runs an older release, which cannot confirm its history; upgrade it", pg)
	case errors.Is(err, objstore.Stale):
		return errLogLost
	case errors.Is(err, offsite.ErrForked):
		l.forked.Store(true)
		return errForked
	case err == nil && read != (osd.Entry{}):
		l.bookmark = count
	}
	return err
}

// mapWentBack reports whether the primary's map lacks groups or locked holds that the standby
// has seen. No command removes either.
func mapWentBack(from, to side) bool {
	if to.site().Handover == objstore.HandoverForked {
		return false
	}
	return from.read.Map.Meta().PGs < to.read.Status.PeerGroups || slices.ContainsFunc(to.read.Map.Holds, func(h objstore.Hold) bool {
		return h.Locked && !slices.ContainsFunc(from.read.Map.Holds, func(o objstore.Hold) bool { return o.Dir == h.Dir && o.Includes(h) })
	})
}

// keepStandby ends replication until the admin decides which history continues.
func (r *Replicator) keepStandby(ctx context.Context, to side) error {
	r.stopStream()
	r.Log.Error("the primary has gone back in time; the standby keeps its mail and stops following", "standby", to.access.Conf)
	return errors.Join(errForked, to.advance(ctx, to.site(), func(s *objstore.Site) {
		s.Role, s.Handover = objstore.SiteSuperseded, objstore.HandoverForked
	}))
}

// dropDiffering deletes the volumes that differ from the primary's. After a fork, a
// comparison would take bodies with equal IDs for equal.
func (l *lane) dropDiffering(ctx context.Context) error {
	_, err := l.eachDifference(ctx, func() error { return l.w.flush(ctx, siteapi.Stage, siteapi.Commit, nil) })
	l.diverged = err != nil
	return err
}

// wentBack reports whether a former primary lacks a bookmark that its standby had at the promotion.
func (c *Cluster) wentBack(ctx context.Context, positions map[uint32][]byte) (bool, error) {
	for id, stored := range positions {
		var p position
		if _, err := binary.Decode(stored, binary.BigEndian, &p); err != nil || p.Bookmark == 0 {
			continue
		}
		if _, err := c.Bookmark(ctx, c.Map(), p.Group, id, p.Bookmark, osd.Entry{}); errors.Is(err, offsite.ErrForked) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}
