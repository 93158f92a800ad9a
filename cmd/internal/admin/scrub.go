package admin

import (
	"context"
	"strconv"
	"strings"
	"sync"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/adminapi"
	"pillarbox/objstore/fault"
)

// FindOSDs parses names such as 3 or osd.3, and checks that the store has these OSDs.
func (s *Store) FindOSDs(ctx context.Context, names []string) (ids []int, _ error) {
	if len(names) == 0 {
		return nil, nil
	}
	exists, hint := func(id int) bool { return id == 0 }, ": a single-node store has only osd.0"
	if !s.SingleNode() {
		cm, err := s.Map(ctx)
		if err != nil {
			return nil, err
		}
		exists, hint = func(id int) bool { return cm.OSD(id) != nil }, ""
	}
	for _, name := range names {
		id, err := strconv.Atoi(strings.TrimPrefix(name, "osd."))
		if err != nil || !exists(id) {
			return nil, fault.Usage.Errorf("no OSD %q%s", name, hint)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// Scrub scrubs the given OSDs, or else all that are up, and waits for the results. With
// resume, it continues unfinished scrubs.
func (s *Store) Scrub(ctx context.Context, osds []int, resume bool) ([]adminapi.ScrubResult, error) {
	return s.scrub(ctx, osds, resume)
}

func (n singleNode) scrub(ctx context.Context, _ []int, resume bool) (results []adminapi.ScrubResult, err error) {
	err = adminapi.Scrub.Follow(ctx, n.process, adminapi.ScrubRequest{Resume: resume}, func(r *adminapi.ScrubResult) bool {
		if r != nil {
			results = append(results, *r)
		}
		return r != nil
	})
	return results, err
}

func (c *cluster) scrub(ctx context.Context, osds []int, resume bool) (results []adminapi.ScrubResult, _ error) {
	self, err := c.member()
	if err != nil {
		return nil, err
	}
	session, err := stack.Dial(ctx, self.Dir, c.sel.Log)
	if err != nil {
		return nil, err
	}
	defer func() { _ = session.Close() }() // it holds no data
	for _, id := range osds {
		results = append(results, adminapi.ScrubResult{OSD: id})
	}
	for _, o := range session.Map.OSDs {
		if o.Up && len(osds) == 0 {
			results = append(results, adminapi.ScrubResult{OSD: o.ID})
		}
	}
	var scrubs sync.WaitGroup
	for i := range results {
		r := &results[i]
		scrubs.Go(func() {
			switch conn, err := session.Conns.Conn(r.OSD); {
			case err != nil:
				r.Error = err.Error()
			case resume:
				r.Set(conn.ResumeScrub(ctx))
			default:
				r.Set(conn.Scrub(ctx))
			}
		})
	}
	scrubs.Wait()
	return results, nil
}
