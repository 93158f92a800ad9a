package writebehind

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// batchResponse responds to a batch of one change.
type batchResponse struct {
	after time.Duration
	next  uint64
	err   error
}

// scriptedLeader gives each batch the next of its responses.
type scriptedLeader struct {
	distantLeader
	responses chan batchResponse
}

func (l scriptedLeader) ToLeader(ctx context.Context, _ uint32, op func(context.Context, Leader, uint64) error) error {
	return op(ctx, l, 0)
}

func (l scriptedLeader) ApplyMade(_ context.Context, _ uint32, _ objstore.Request, _ []objstore.Made, _ objstore.Promise, ordered func([]objstore.Outcome)) error {
	r := <-l.responses
	if time.Sleep(r.after); r.err == nil {
		ordered([]objstore.Outcome{{Ino: distantFile, Next: r.next}})
	}
	return r.err
}

// A sync repeats the change of a background batch. The leader reports no next free ID for a repetition.
func TestDelegationAfterOverlappingBatches(t *testing.T) {
	early, late := batchResponse{after: testRoundTrip}, batchResponse{after: 2 * testRoundTrip}
	for name, tc := range map[string]struct {
		background, sync batchResponse
		kept             bool
	}{
		"in order":            {batchResponse{after: testRoundTrip, next: distantNext}, late, true},
		"responses reordered": {batchResponse{after: 2 * testRoundTrip, next: distantNext}, early, true},
		"requests reordered":  {early, batchResponse{after: 2 * testRoundTrip, next: distantNext}, true},
		"near a quota":        {early, late, false},
		"another next ID":     {batchResponse{after: 2 * testRoundTrip, next: distantNext + 1}, early, false},
		"response lost late":  {batchResponse{after: 2 * testRoundTrip, err: objstore.Unavailable}, early, false},
		"response lost early": {batchResponse{err: objstore.Unavailable}, early, false},
		"request lost":        {batchResponse{err: objstore.Unavailable}, batchResponse{next: distantNext}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, leader := newModel(t, 0), scriptedLeader{responses: make(chan batchResponse, 2)}
				defer m.stop()
				leader.responses <- tc.background
				leader.responses <- tc.sync
				m.q.cfg.Cache, m.q.cfg.Router = leader, leader
				acquire(m)
				_, handled, err := m.q.Execute(t.Context(), createIn1, objstore.Ordered, lease.Pin{})
				time.Sleep(2 * sendDelay)
				if err = errors.Join(err, m.q.Sync(t.Context(), 1)); !handled || err != nil || len(leader.responses) > 0 {
					t.Fatalf("the change was not committed in two batches: %v", err)
				}
				time.Sleep(2 * testRoundTrip)
				if kept := m.q.Delegation(1) != 0; kept != tc.kept {
					t.Errorf("delegation kept: %v, want %v", kept, tc.kept)
				}
			})
		})
	}
}
