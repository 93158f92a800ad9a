package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/engine"
	"pillarbox/osd/internal/replica"
)

// requestTime bounds one request to the leader, because other transfers wait for its turn.
const requestTime = 30 * time.Second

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

// remoteItem is an item of the leader. Body is set if the body came with it.
type remoteItem struct {
	engine.Item
	body []byte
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
	c := rangeComparison{snap: snap, local: t, distrust: t.rewrite}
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
		return t.invalid("a second or incomplete head")
	}
	t.head = &head
	if err := g.PrepareSnapshot(ctx, head); err != nil {
		return err
	}
	sp := engine.SpanOf(mgr.eng.Map(), g.ID()).WithStride(head.Stride)
	if !sp.Valid() {
		return t.invalid(fmt.Sprint("stride ", head.Stride))
	}
	in, err := g.StageSnapshot(head, t.term, sp)
	if err != nil {
		return err
	}
	t.in, t.stage = in, in.Stage()
	return nil
}

func (t *reception) invalid(what string) error {
	return fmt.Errorf("the snapshot of placement group %d from osd.%d has %s: %w", t.g.ID(), t.from, what, objstore.Invalid)
}

func (t *reception) items(after []byte, fn func(engine.Item) bool) error {
	return t.stage.View(after, func(local engine.StagedItem) bool { return fn(local.Item) })
}

// reconcile stages what turns the local items in a range into the remote ones.
func (t *reception) reconcile(after, last []byte, remote []remoteItem) (err error) {
	if err := checkItems(t, t.stage.Span(), after, last, remote); err != nil {
		return err
	}
	// addBefore stages the remote items that precede a key, or all if the key is nil.
	addBefore := func(key []byte) {
		for ; err == nil && len(remote) > 0 && (key == nil || bytes.Compare(remote[0].Key, key) < 0); remote = remote[1:] {
			err = t.stageItem(engine.StagedItem{}, remote[0])
		}
	}
	failed := t.stage.View(after, func(local engine.StagedItem) bool {
		if engine.Beyond(local.Key, last) {
			return false
		}
		switch addBefore(local.Key); {
		case err != nil:
		case len(remote) > 0 && bytes.Equal(remote[0].Key, local.Key):
			err, remote = t.stageItem(local, remote[0]), remote[1:]
		default:
			err = t.stage.Put(local, engine.StagedItem{Item: engine.Item{Key: bytes.Clone(local.Key)}, Op: engine.StagedDelete}, nil)
		}
		return err == nil
	})
	if failed != nil {
		return failed
	}
	addBefore(nil)
	return err
}

// stageItem stages a remote item unless local, which may be the zero value, equals it.
func (t *reception) stageItem(local engine.StagedItem, remote remoteItem) error {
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
	ids := make([]objstore.ChunkID, len(wanted))
	for i, w := range wanted {
		ids[i], _ = engine.BodyOfItem(w.Key)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	bodies, err := snap.Bodies(ctx, ids)
	if err != nil {
		return nil, err
	}
	if len(bodies) == 0 || len(bodies) > len(ids) {
		return nil, t.invalid(fmt.Sprintf("%d bodies for a request of %d", len(bodies), len(ids)))
	}
	for i, body := range bodies {
		switch w := wanted[i]; int64(len(body)) {
		case 0:
			err = t.stage.Put(w, engine.StagedItem{Item: engine.Item{Key: w.Key}, Op: engine.StagedDelete}, nil)
		case w.Length():
			err = t.stageItem(w, remoteItem{w.Item, body})
		default:
			err = t.invalid(fmt.Sprintf("%d bytes for chunk %v of %d bytes", len(body), ids[i], w.Length()))
		}
		if err != nil {
			return nil, err
		}
	}
	return wanted[len(bodies)-1].Key, nil
}

// receiveWhole stages the difference from a leader that can only send everything.
func (t *reception) receiveWhole(ctx context.Context) error {
	mgr := t.mgr
	var (
		after []byte
		page  []remoteItem
		size  int
	)
	take := func(p GroupPiece) error {
		switch {
		case p.Head != nil:
			return t.begin(ctx, *p.Head)
		case t.head == nil || len(p.Key) == 0:
			return t.invalid("a piece out of place")
		}
		it := remoteItem{Item: engine.Item{Key: bytes.Clone(p.Key), Value: bytes.Clone(p.Value)}}
		if id, ok := volume.ParseBodyKey(p.Key); ok {
			it = remoteItem{engine.BodyItem(id, uint32(len(p.Value))), append([]byte{}, p.Value...)}
		}
		page = append(page, it)
		if size += len(p.Key) + len(p.Value) + engine.ItemOverhead; size < responseBytes {
			return nil
		}
		err := errors.Join(t.reconcile(after, it.Key, page), t.stage.Commit())
		after, page, size = it.Key, nil, 0
		return err
	}
	return mgr.pulls.streams.do(ctx, func() error {
		if err := mgr.opt.Source.PullGroup(ctx, t.from, t.g.ID(), take); err != nil {
			return err
		}
		if t.head == nil {
			return t.invalid("no head")
		}
		return errors.Join(t.reconcile(after, nil, page), t.stage.Commit())
	})
}
