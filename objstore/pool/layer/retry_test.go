package layer

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// slowDeleter takes the same time for each name, whether or not the object exists.
type slowDeleter struct {
	pool.Store
	each    time.Duration
	deleted map[string]bool
}

func (s slowDeleter) Delete(ctx context.Context, names []string) error {
	for _, name := range names {
		if time.Sleep(s.each); ctx.Err() != nil {
			return fmt.Errorf("%w: %w", objstore.Unavailable, ctx.Err())
		}
		s.deleted[name] = true
	}
	return nil
}

func TestLongDeleteFinishes(t *testing.T) {
	for each, timeouts := range map[time.Duration]uint64{4 * time.Millisecond: 0, time.Second: 3} {
		synctest.Test(t, func(t *testing.T) {
			names := make([]string, 12_000)
			for i := range names {
				names[i] = fmt.Sprint(i)
			}
			s, m := slowDeleter{each: each, deleted: map[string]bool{}}, NewMetrics()
			err := Over(s, "a", m).Delete(t.Context(), names)
			if st := m.Pools()[0]; err != nil || len(s.deleted) != len(names) || st.Failed != timeouts || st.Problem() != nil {
				t.Errorf("%v each: deleted %d of %d: %v, %+v", each, len(s.deleted), len(names), err, st)
			}
		})
	}
}

// lostContainer responds to a number of uploads with NotFound.
type lostContainer struct {
	pool.Store
	failures int
}

func (l *lostContainer) Put(context.Context, string, []byte) error {
	if l.failures--; l.failures >= 0 {
		return objstore.NotFound
	}
	return nil
}

func TestUploadNotFoundIsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMetrics()
		s := Over(&lostContainer{failures: attempts + 1}, "a", m)
		if err := s.Put(t.Context(), "x", nil); !errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.NotFound) || m.Pools()[0].Away == "" {
			t.Errorf("lasting 404: %v, %+v", err, m.Pools())
		}
		if err := s.Put(t.Context(), "x", nil); err != nil {
			t.Errorf("one 404: %v", err)
		}
	})
}
