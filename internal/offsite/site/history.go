package site

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/siteapi"
	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

// A primary cannot see that it has gone back in time, so the standby checks that. Before a lane
// commits what it has read, it advances a bookmark in the primary's group. A group that has the
// bookmark therefore has everything that the lane has committed.

var errForked = errors.New("the primary has lost changes that the standby has; see 'pillarbox health detail' at the standby")

// checkBookmark fails if a group of the primary lacks the lane's bookmark. Unless read is
// zero, it then advances the bookmark past that entry.
func (l *lane) checkBookmark(ctx context.Context, pg uint32, read osd.Entry) error {
	count, err := ask(ctx, l.from, l.fromMap, pg, func(ctx context.Context, conn *osdrpc.Conn) (uint64, error) {
		return conn.Site().Bookmark(ctx, pg, siteapi.Bookmark{Lane: l.id.ID, Have: l.bookmark, Index: read.Index, Term: read.Term})
	})
	switch {
	case errors.Is(err, objstore.Unsupported) && l.bookmark == 0: // the leader runs an older release
		return nil
	case errors.Is(err, objstore.Unsupported):
		return fmt.Errorf("the leader of placement group %d at the primary runs an older release, which cannot confirm its history; upgrade it", pg)
	case errors.Is(err, objstore.Stale):
		return errLogLost
	case err != nil:
		return err
	case count < l.bookmark:
		l.forked.Store(true)
		return errForked
	case read != (osd.Entry{}):
		l.bookmark = count
	}
	return nil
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
		l := &lane{stream: &stream{from: c, fromMap: c.Map()}, id: siteapi.Lane{ID: id}, bookmark: p.Bookmark}
		if int(p.Group) >= l.fromMap.Meta().PGs {
			return true, nil
		} else if err := l.checkBookmark(ctx, p.Group, osd.Entry{}); errors.Is(err, errForked) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}
