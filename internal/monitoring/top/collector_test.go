package top

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"pillarbox/internal/core/activity"
	"pillarbox/objstore"
)

// fakeOSD 0 reads a lot, 1 has many operations, 2 hangs and 3 fails.
type fakeOSD struct {
	Daemon
	id int
}

func (f fakeOSD) Activity(ctx context.Context) (*activity.Sample, error) {
	s := activity.NewSample()
	switch f.id {
	case 0:
		s.Total = activity.Counts{Ops: 5, Read: 5000}
	case 1:
		s.Total = activity.Counts{Ops: 50}
	case 2:
		<-ctx.Done()
		return nil, ctx.Err()
	default:
		return nil, objstore.Unavailable
	}
	s.Clients["client.mx1"] = &s.Total
	return s, nil
}

func TestCollect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cm := NewCollector(func(id int) (Daemon, error) { return fakeOSD{id: id}, nil }), &objstore.Map{}
		for id := range 5 {
			cm.OSDs = append(cm.OSDs, objstore.OSDInfo{ID: id, Up: id < 4})
		}
		notes := []string{"The activity of osd.4 is unknown (down).", "The activity of osd.2, osd.3 is unknown (unreachable)."}
		for order, first := range map[Order]int{ByOps: 1, ByRead: 0} {
			r, err := c.Collect(t.Context(), cm, Query{Order: order, Rows: 1})
			if err != nil || r.Complete() || r.OSDs[0].ID != first || r.Clients[0].Load != (Load{Ops: 11, Read: 1000}) || !slices.Equal(r.Notes(), notes) {
				t.Errorf("by %s: %+v, %v", order, r, err)
			}
		}
		cm.OSDs = cm.OSDs[2:]
		if r, err := c.Collect(t.Context(), cm, Query{Order: ByOps, Rows: 1}); err != nil || r.Total != nil {
			t.Errorf("without a response: %+v, %v", r, err)
		}
	})
}
