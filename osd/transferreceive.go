package osd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// requestTime bounds one request to the leader, because other transfers wait for its turn.
const requestTime = 30 * time.Second

// transfer is one attempt to stage a leader's snapshot.
type transfer struct {
	g    *group
	from int    // the leader
	term uint64 // in which the leader offered the snapshot
	// rewrite says that the replica's items cannot be trusted, even if they look right:
	// a damaged block of the database can hide a key from one scan and not from another.
	rewrite bool

	applied uint64 // flushed index of the replica that is compared
	head    *GroupHead
	stage   *stage
	release func() // of stage.base

	keys, bodies int64 // received, for the log
}

// remoteItem is an item of the leader. Body is set if the body came with it.
type remoteItem struct {
	Item
	body []byte
}

// receive stages the whole difference between the replica and the leader's snapshot.
func (t *transfer) receive(ctx context.Context) error {
	defer func() {
		if t.release != nil {
			t.release()
		}
	}()
	o := t.g.osd
	peers, ok := o.opt.Peers.(SnapshotPeers)
	if !ok {
		return t.receiveWhole(ctx)
	}
	var snap Snapshot
	err := o.pulls.steps.do(ctx, func() (err error) {
		short, cancel := context.WithTimeout(ctx, requestTime)
		defer cancel()
		snap, err = peers.OpenSnapshot(short, t.from, t.g.id)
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
	base, release := o.holdBase()
	defer release()
	return t.inSteps(ctx, beforeBodies, func(after []byte) ([]byte, error) { return t.fetchBodies(ctx, snap, base, after) })
}

// inSteps calls step until it returns no key to continue after. Transfers take turns
// step by step and buffer nothing between steps. This bounds the OSD's memory and keeps
// a large group from delaying small ones.
func (t *transfer) inSteps(ctx context.Context, after []byte, step func(after []byte) (next []byte, err error)) error {
	for {
		err := t.g.osd.pulls.steps.do(ctx, func() (err error) {
			after, err = step(after)
			return errors.Join(err, t.stage.commit())
		})
		if err != nil || len(after) == 0 {
			return err
		}
	}
}

// begin accepts the snapshot's head and fixes the local state to compare with.
func (t *transfer) begin(ctx context.Context, head GroupHead) error {
	g, o := t.g, t.g.osd
	if t.head != nil || head.Members == nil || head.Index == 0 {
		return t.invalid("a second or incomplete head")
	}
	t.head = &head
	g.mu.RLock()
	reached, unflushed := g.hasEntry(head.Index, head.Term), g.executed > g.hard.applied
	g.mu.RUnlock()
	if reached {
		return errCameBefore
	}
	if unflushed {
		if err := o.flush(ctx); err != nil {
			return err
		}
	}
	sp := spanOf(o.Map(), g.id).withStride(head.Stride)
	if !sp.valid() {
		return t.invalid(fmt.Sprint("stride ", head.Stride))
	}
	t.stage = &stage{g: g, record: transferRecord{index: head.Index, span: sp}}
	g.mu.Lock()
	t.applied = g.hard.applied
	rare.HitIf(rare.TransferResumed, g.catchUp.staged != 0)
	if (g.last > 0 || g.hard.holdsVolumes()) && !g.mayVote() {
		t.stage.record.lostLog, g.catchUp.voteFrom = true, head.Index
	}
	g.mu.Unlock()
	t.stage.base, t.release = o.holdBase()
	left, err := t.stage.base.wantedBytes(g.id)
	g.catchUp.bytesLeft.Store(left)
	if err == nil && t.stage.record.lostLog {
		err = t.stage.save()
	}
	return err
}

func (t *transfer) invalid(what string) error {
	return fmt.Errorf("the snapshot of placement group %d from osd.%d has %s: %w", t.g.id, t.from, what, objstore.Invalid)
}

func (t *transfer) items(after []byte, fn func(Item) bool) error {
	return t.stage.view(after, func(local stagedItem) bool { return fn(local.Item) })
}

// reconcile stages what turns the local items in a range into the remote ones.
func (t *transfer) reconcile(after, last []byte, remote []remoteItem) (err error) {
	if err := checkItems(t, t.stage.record.span, after, last, remote); err != nil {
		return err
	}
	// addBefore stages the remote items that precede a key, or all if the key is nil.
	addBefore := func(key []byte) {
		for ; err == nil && len(remote) > 0 && (key == nil || bytes.Compare(remote[0].Key, key) < 0); remote = remote[1:] {
			err = t.stageItem(stagedItem{}, remote[0])
		}
	}
	failed := t.stage.view(after, func(local stagedItem) bool {
		if beyond(local.Key, last) {
			return false
		}
		switch addBefore(local.Key); {
		case err != nil:
		case len(remote) > 0 && bytes.Equal(remote[0].Key, local.Key):
			err, remote = t.stageItem(local, remote[0]), remote[1:]
		default:
			err = t.stage.put(local, stagedItem{Item: Item{Key: bytes.Clone(local.Key)}, op: stagedDelete}, nil)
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
func (t *transfer) stageItem(local stagedItem, remote remoteItem) error {
	trusted := local.Key != nil && (local.op != notStaged || !t.rewrite)
	if trusted && bytes.Equal(local.Value, remote.Value) && (local.op != stagedWant || remote.body == nil) {
		return nil
	}
	item := stagedItem{Item: remote.Item, op: stagedPut}
	switch {
	case remote.body != nil:
		item.op = stagedBody
		t.bodies++
	case remote.Key[0] == digestBody:
		item.op = stagedWant
	default:
		t.keys++
	}
	return t.stage.put(local, item, remote.body)
}

// fetchBodies fetches the next bodies that are wanted in base.
func (t *transfer) fetchBodies(ctx context.Context, snap Snapshot, base snapshot, after []byte) (next []byte, err error) {
	wanted, err := base.wanted(t.g.id, after)
	if err != nil || len(wanted) == 0 {
		return nil, err
	}
	ids := make([]objstore.ChunkID, len(wanted))
	for i, w := range wanted {
		ids[i], _ = bodyOfItem(w.Key)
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
			err = t.stage.put(w, stagedItem{Item: Item{Key: w.Key}, op: stagedDelete}, nil)
		case w.length():
			err = t.stageItem(w, remoteItem{w.Item, body})
		default:
			err = t.invalid(fmt.Sprintf("%d bytes for chunk %v of %d bytes", len(body), ids[i], w.length()))
		}
		if err != nil {
			return nil, err
		}
	}
	return wanted[len(bodies)-1].Key, nil
}

// receiveWhole stages the difference from a leader that can only send everything.
func (t *transfer) receiveWhole(ctx context.Context) error {
	o := t.g.osd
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
		it := remoteItem{Item: Item{bytes.Clone(p.Key), bytes.Clone(p.Value)}}
		if id, ok := volume.ParseBodyKey(p.Key); ok {
			it = remoteItem{bodyItem(id, uint32(len(p.Value))), append([]byte{}, p.Value...)}
		}
		page = append(page, it)
		if size += len(p.Key) + len(p.Value) + itemOverhead; size < responseBytes {
			return nil
		}
		err := errors.Join(t.reconcile(after, it.Key, page), t.stage.commit())
		after, page, size = it.Key, nil, 0
		return err
	}
	return o.pulls.streams.do(ctx, func() error {
		if err := o.opt.Peers.PullGroup(ctx, t.from, t.g.id, take); err != nil {
			return err
		}
		if t.head == nil {
			return t.invalid("no head")
		}
		return errors.Join(t.reconcile(after, nil, page), t.stage.commit())
	})
}
