package writebehind

import (
	"context"
	"errors"
	"testing"

	"pillarbox/objstore"
)

var createIn1 = objstore.Create{Parent: objstore.VolumeRoot(1)}

// newIdleModel returns a model whose queue runs no sender, and in which the client is alone in volume 1.
func newIdleModel(t *testing.T) *model {
	m := newModel(t, 0)
	t.Cleanup(m.stop)
	m.q.cfg.Go = func(func()) bool { return false }
	m.q.volume(1).soleClient = true
	return m
}

// send begins a request in volume 1, which must get the given durability level.
func send(m *model, wanted, level objstore.Promise) *Request {
	m.t.Helper()
	r, err := m.q.Begin(m.t.Context(), createIn1, wanted)
	if err != nil || r.Level() != level {
		m.t.Fatalf("the request is %+v, want level %d: %v", r, level, err)
	}
	r.Prepare(0, m.Turn(0))
	return r
}

func succeed(m *model, r *Request, index uint64) {
	m.t.Helper()
	res := objstore.Result{Index: index, Own: true}
	if err := r.Record(res); err != nil {
		m.t.Fatal(err)
	}
	r.Finish(res, nil)
}

// The response to a retry has no log index, so the commit of another change does not cover it.
func TestResponseWithoutIndexStaysQueued(t *testing.T) {
	m := newIdleModel(t)
	succeed(m, send(m, objstore.Ordered, objstore.Ordered), 4)
	succeed(m, send(m, objstore.Ordered, objstore.Ordered), 0)
	succeed(m, send(m, objstore.Committed, objstore.Committed), 5)
	if list := m.q.group(0).changes; len(list) != 1 || list[0].seq != 2 {
		t.Errorf("the queue holds %+v", list)
	}
}

// A request with an unknown outcome is not in the queue, so no uncommitted change may depend on it.
func TestUnknownOutcomeRequiresCommit(t *testing.T) {
	m := newIdleModel(t)
	late := send(m, objstore.Committed, objstore.Committed)
	send(m, objstore.Committed, objstore.Committed).Finish(objstore.Result{}, objstore.Unavailable)
	succeed(m, late, 4)
	succeed(m, send(m, objstore.Ordered, objstore.Committed), 6)
	send(m, objstore.Ordered, objstore.Ordered)
}

// A caller may see the effect of a change before its author has the response.
func TestSyncWaitsForRequestInFlight(t *testing.T) {
	m := newIdleModel(t)
	r := send(m, objstore.Ordered, objstore.Ordered)
	ended, end := context.WithCancel(t.Context())
	end()
	if m.q.Sync(ended, 1) == nil {
		t.Error("Sync did not wait for the change")
	}
	r.Finish(objstore.Result{Own: true}, nil)
	if err := m.q.Sync(ended, 1); err != nil {
		t.Error(err)
	}
}

// A rejected change counts as lost unless its author is waiting. A recall that waits for it is not its author.
func TestRejectedChangeIsReported(t *testing.T) {
	q := newIdleModel(t).q
	g, c := q.group(0), &change{pos: 1, op: createIn1}
	recall := g.addWaiter(1, 1, ordered)
	q.reject(g, c, objstore.Outcome{Err: objstore.Shared})
	if n := q.Lost(1).Times; n != 1 || len(recall.done) > 0 {
		t.Errorf("%d lost, and %d errors for the recall", n, len(recall.done))
	}
	author := g.addWaiter(1, 2, committed)
	author.author, c.pos = true, 2
	q.reject(g, c, objstore.Outcome{Err: objstore.Shared})
	if n := q.Lost(1).Times; n != 1 || len(author.done) != 1 {
		t.Errorf("%d lost, and %d errors for the author", n, len(author.done))
	}
}

// A batch must fit in one log entry, even if it consists of extended attributes.
func TestBatchSizeCountsAttributes(t *testing.T) {
	var list []*change
	for range batchChanges {
		c := &change{}
		c.op, c.bytes = clone(objstore.SetXattr{Value: make([]byte, 64<<10)})
		list = append(list, c)
	}
	if n := len(firstBatch(list)); n*64<<10 > batchBytes {
		t.Errorf("a batch has %d attributes of 64 KiB", n)
	}
}

// A commit by the previous leader does not cover the changes that were replayed to the next one.
func TestPreviousLeaderCannotCommit(t *testing.T) {
	m := newIdleModel(t)
	g := &group{changes: []*change{{pos: 1}}}
	if _, upTo, err := m.q.nextBatch(g, 0, true); err != nil || upTo != 1 {
		t.Fatal(upTo, err)
	}
	m.groups[0].turn++
	if _, _, err := m.q.nextBatch(g, 0, true); !errors.Is(err, objstore.Elsewhere) {
		t.Errorf("got %v, want Elsewhere", err)
	}
}
