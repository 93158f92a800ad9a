package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/osd/internal/engine"
	"pillarbox/osd/internal/replica"
)

// reception is one attempt to stage a leader's snapshot.
type reception struct {
	mgr  *Manager
	g    *replica.Group
	from int    // the leader
	term uint64 // in which the leader offered the snapshot
	// rewrite says that the replica's items cannot be trusted, even if they look right:
	// a damaged block of the database can hide a key from one scan and not from another.
	rewrite bool

	head  *replica.GroupHead
	in    *replica.Incoming
	stage *engine.Stage // of in

	keys, bodies int64 // received, for the log
}

// receive stages the whole difference between the replica and the leader's snapshot.
func (t *reception) receive(ctx context.Context) error {
	defer func() {
		if t.stage != nil {
			t.stage.Release()
		}
	}()
	mgr := t.mgr
	var snap Snapshot
	err := mgr.pulls.steps.do(ctx, func() (err error) {
		short, cancel := context.WithTimeout(ctx, requestTime)
		defer cancel()
		snap, err = mgr.opt.Source.OpenSnapshot(short, t.from, t.g.ID())
		return err
	})
	if errors.Is(err, objstore.Unsupported) {
		return t.receiveWhole(ctx)
	}
	if err != nil {
		return err
	}
	defer snap.Close()
	if err := t.begin(ctx, snap.Head()); err != nil {
		return err
	}
	c := rangeComparison{snap: snap, local: t, span: t.stage.Span(), distrust: t.rewrite}
	if err := t.inSteps(ctx, nil, func(after []byte) ([]byte, error) { return c.comparePage(ctx, after) }); err != nil {
		return err
	}
	base, release := mgr.eng.HoldSnapshot()
	defer release()
	return t.inSteps(ctx, engine.BeforeBodies, func(after []byte) ([]byte, error) { return t.fetchBodies(ctx, snap, base, after) })
}

// inSteps calls step until it returns no key to continue after. Transfers take turns
// step by step and buffer nothing between steps. This bounds the OSD's memory and keeps
// a large group from delaying small ones.
func (t *reception) inSteps(ctx context.Context, after []byte, step func(after []byte) (next []byte, err error)) error {
	for {
		err := t.mgr.pulls.steps.do(ctx, func() (err error) {
			after, err = step(after)
			return errors.Join(err, t.stage.Commit())
		})
		if err != nil || len(after) == 0 {
			return err
		}
	}
}

// begin accepts the snapshot's head and fixes the local state to compare with.
func (t *reception) begin(ctx context.Context, head replica.GroupHead) error {
	g, mgr := t.g, t.mgr
	if t.head != nil || head.Members == nil || head.Index == 0 {
		return invalid("a second or incomplete head")
	}
	t.head = &head
	if err := g.PrepareSnapshot(ctx, head); err != nil {
		return err
	}
	sp := engine.SpanOf(mgr.eng.Map(), g.ID()).WithStride(head.Stride)
	if !sp.Valid() {
		return invalid(fmt.Sprint("stride ", head.Stride))
	}
	in, err := g.StageSnapshot(head, t.term, sp)
	if err != nil {
		return err
	}
	t.in, t.stage = in, in.Stage()
	return nil
}

func (t *reception) items(b engine.ItemBounds, fn func(engine.StagedItem) bool) error {
	return t.stage.View(b.After, func(local engine.StagedItem) bool { return !engine.Beyond(local.Key, b.Last) && fn(local) })
}

func (t *reception) remove(local engine.StagedItem) error {
	return t.stage.Put(local, engine.StagedItem{Item: engine.Item{Key: bytes.Clone(local.Key)}, Op: engine.StagedDelete}, nil)
}

// put stages a remote item unless local, which may be the zero value, equals it.
func (t *reception) put(local engine.StagedItem, remote remoteItem) error {
	trusted := local.Key != nil && (local.Op != engine.NotStaged || !t.rewrite)
	if trusted && bytes.Equal(local.Value, remote.Value) && (local.Op != engine.StagedWant || remote.body == nil) {
		return nil
	}
	item := engine.StagedItem{Item: remote.Item, Op: engine.StagedPut}
	switch {
	case remote.body != nil:
		item.Op = engine.StagedBody
		t.bodies++
	case remote.Key[0] == engine.BodyItemPrefix:
		item.Op = engine.StagedWant
	default:
		t.keys++
	}
	return t.stage.Put(local, item, remote.body)
}

// fetchBodies fetches the next bodies that are wanted in base.
func (t *reception) fetchBodies(ctx context.Context, snap Snapshot, base engine.Snapshot, after []byte) (next []byte, err error) {
	wanted, err := base.Wanted(t.g.ID(), after, responseBytes, maxBodies)
	if err != nil || len(wanted) == 0 {
		return nil, err
	}
	items := make([]engine.Item, len(wanted))
	for i, w := range wanted {
		items[i] = w.Item
	}
	bodies, err := fetchBodies(ctx, snap, items)
	for i := 0; i < len(bodies) && err == nil; i++ {
		if next = items[i].Key; len(bodies[i]) == 0 {
			err = t.remove(wanted[i])
		} else {
			err = t.put(wanted[i], remoteItem{items[i], bodies[i]})
		}
	}
	return next, err
}

// receiveWhole stages the difference from a leader that can only send everything.
func (t *reception) receiveWhole(ctx context.Context) error {
	pull := func(take func(GroupPiece) error) error {
		return t.mgr.opt.Source.PullGroup(ctx, t.from, t.g.ID(), take)
	}
	return t.mgr.pulls.streams.do(ctx, func() error {
		return readStream(pull, func(head replica.GroupHead) error { return t.begin(ctx, head) }, func(after, last []byte, page []remoteItem) error {
			return errors.Join(rangeComparison{local: t, span: t.stage.Span()}.reconcile(after, last, page), t.stage.Commit())
		})
	})
}
