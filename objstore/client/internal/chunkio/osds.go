package chunkio

import (
	"context"
	"fmt"
	"sync"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

const (
	maxTransfers = 32          // concurrent requests to one OSD
	avoidOSDFor  = time.Second // after a failed or slow read
)

// osdState is the chunk traffic to one OSD.
type osdState struct {
	transfers  chan struct{} // a semaphore
	avoidUntil time.Time
}

// osdTable has the state of each OSD. The zero value is ready.
type osdTable struct {
	mu   sync.Mutex
	byID map[int]*osdState
}

// state needs mu.
func (t *osdTable) state(id int) *osdState {
	o := t.byID[id]
	if o == nil {
		if t.byID == nil {
			t.byID = map[int]*osdState{}
		}
		o = &osdState{transfers: make(chan struct{}, maxTransfers)}
		t.byID[id] = o
	}
	return o
}

func (t *osdTable) semaphore(id int) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state(id).transfers
}

// avoid makes reads prefer other OSDs for a while.
func (t *osdTable) avoid(id int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state(id).avoidUntil = time.Now().Add(avoidOSDFor)
}

func (t *osdTable) avoided(id int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	until := t.state(id).avoidUntil
	return !until.IsZero() && !time.Now().After(until)
}

// avoids reports whether reads prefer other OSDs, after a failed read or because the map marks this one slow.
func (s *Store) avoids(id int) bool {
	o := s.cfg.Cluster.View().OSD(id)
	return o != nil && o.Slow || s.osds.avoided(id)
}

// transfer calls an OSD when it has fewer than maxTransfers requests in flight.
func (s *Store) transfer(ctx context.Context, id int, op func(context.Context, OSD) error) error {
	slots := s.osds.semaphore(id)
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("osd.%d: %w: %w", id, objstore.Unavailable, context.Cause(ctx))
	}
	defer func() { <-slots }()
	return s.cfg.Cluster.Call(ctx, id, op)
}

// checkAnyReachable fails if the whole cluster is unreachable, so that a read does not wait again.
func (s *Store) checkAnyReachable(v *routing.View) error {
	ids := make([]int, len(v.OSDs))
	for i := range v.OSDs {
		ids[i] = v.OSDs[i].ID
	}
	if s.cfg.Cluster.Unreachable(ids) < len(ids) {
		return nil
	}
	return fmt.Errorf("no OSD has answered for %v: %w", s.cfg.Timeout, objstore.Unavailable)
}

// checkQuorumReachable fails if so many targets are unreachable that a write cannot reach its quorum.
func (s *Store) checkQuorumReachable(quorum int, targets []target) error {
	if n := s.cfg.Cluster.Unreachable(osdsOf(targets)); len(targets)-n < quorum && n > 0 {
		return fmt.Errorf("%s %s not answered for %v: %w", plural.Of(n, len(targets), "OSD", "OSDs"), plural.Word(n, "has", "have"), s.cfg.Timeout, objstore.Unavailable)
	}
	return nil
}
