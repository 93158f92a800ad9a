package osd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"go.etcd.io/raft/v3"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// Limits of one response of a Snapshot.
const (
	rangeItems    = 128
	rangeBytes    = 64 << 10
	pageRanges    = 256
	responseBytes = 2 << 20 // exceeded by at most one item or body
	itemOverhead  = 64      // bytes counted for each item besides its key and value
)

// leaderSnapshot is the sending side of a snapshot transfer.
type leaderSnapshot struct {
	g     *group
	head  GroupHead
	span  span
	base  snapshot
	sums  summer
	close func()

	follower bool // the snapshot omits the keys that describe the group's clients
}

// OpenSnapshot opens a snapshot of a group that this OSD leads. The snapshot includes
// every entry that a member has acknowledged, because the caller may have lost its log.
// A new leader serves snapshots before it serves clients: it may need the caller's vote.
func (o *OSD) OpenSnapshot(ctx context.Context, pg uint32) (Snapshot, error) {
	return o.openSnapshot(ctx, pg, false)
}

func (o *OSD) openSnapshot(ctx context.Context, pg uint32, follower bool) (*leaderSnapshot, error) {
	unlock, err := o.holdFiles(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	g, err := o.group(pg)
	if err != nil {
		return nil, err
	}
	g.mu.RLock()
	err, unflushed := g.canSend(), g.last > g.hard.applied
	g.mu.RUnlock()
	if err == nil && unflushed {
		err = o.flush(ctx)
	}
	if err != nil {
		return nil, err
	}
	o.flushMu.Lock() // the head and the database must be of the same flush
	defer o.flushMu.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.canSend(); err != nil {
		return nil, err
	}
	ts, p := o.ts, g.pinLog(g.hard.applied)
	p.follower = follower
	o.holdTS(ts, +1)
	s := &leaderSnapshot{
		g: g, follower: follower, span: g.flushedSpan(), base: snapshot{db: o.db.Snapshot(ts), osd: o},
		head: GroupHead{Index: g.hard.applied, Term: g.hard.appliedTerm, Members: g.hard.members, MembersIndex: g.hard.membersIndex, Stride: g.hard.stride},
	}
	s.sums = summer{base: s.base, span: s.span}
	s.close = sync.OnceFunc(func() {
		o.holdTS(ts, -1)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.closePin(p)
	})
	return s, nil
}

// canSend returns nil if the member may open a snapshot. Called with mu held.
func (g *group) canSend() error {
	if g.err == nil && g.role != raft.StateLeader {
		return g.elsewhere()
	}
	return g.err
}

// holdFiles keeps the database open until unlock.
func (o *OSD) holdFiles(ctx context.Context) (unlock func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	o.files.RLock()
	if o.filesClosed {
		o.files.RUnlock()
		return nil, fmt.Errorf("%w: %w", objstore.Unavailable, ErrClosed)
	}
	return o.files.RUnlock, nil
}

func (s *leaderSnapshot) Head() GroupHead { return s.head }

func (s *leaderSnapshot) Close() { s.close() }

func (s *leaderSnapshot) scan(ctx context.Context, b itemBounds, fn func(Item) bool) error {
	unlock, err := s.g.osd.holdFiles(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if s.follower {
		return s.base.volumeItems(s.span, b, fn)
	}
	return s.base.itemsIn(s.span, b, fn)
}

func (s *leaderSnapshot) Ranges(ctx context.Context, after []byte) ([]ItemRange, error) {
	return s.RangesTo(ctx, after, nil)
}

var _ VolumeComparer = (*leaderSnapshot)(nil)

func (s *leaderSnapshot) VolumeSums(ctx context.Context, from objstore.VolumeID) ([]VolumeSum, bool, error) {
	unlock, err := s.g.osd.holdFiles(ctx)
	if err != nil {
		return nil, false, err
	}
	defer unlock()
	return s.sums.page(ctx, from)
}

func (s *leaderSnapshot) RangesTo(ctx context.Context, after, last []byte) ([]ItemRange, error) {
	var ranges []ItemRange
	d := newRangeDigest()
	err := s.scan(ctx, itemBounds{after, last}, func(it Item) bool {
		if d.add(it); d.items == rangeItems || d.bytes >= rangeBytes {
			ranges = append(ranges, ItemRange{Last: bytes.Clone(it.Key), Sum: d.finish()})
		}
		return len(ranges) < pageRanges
	})
	if len(ranges) < pageRanges {
		ranges = append(ranges, ItemRange{Sum: d.finish()})
	}
	return ranges, err
}

func (s *leaderSnapshot) Items(ctx context.Context, after, last []byte) (items []Item, more bool, err error) {
	size := 0
	err = s.scan(ctx, itemBounds{after, last}, func(it Item) bool {
		if more = size >= cmp.Or(s.g.osd.limits.TransferBytes, responseBytes); more {
			return false
		}
		items = append(items, Item{bytes.Clone(it.Key), bytes.Clone(it.Value)})
		size += len(it.Key) + len(it.Value) + itemOverhead
		return true
	})
	return items, more, err
}

func (s *leaderSnapshot) Bodies(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error) {
	var bodies [][]byte
	for size := 0; len(bodies) < len(ids) && size < cmp.Or(s.g.osd.limits.TransferBytes, responseBytes); {
		b, err := s.body(ctx, ids[len(bodies)])
		if err != nil {
			return nil, err
		}
		bodies, size = append(bodies, b), size+len(b)
	}
	return bodies, nil
}

// body reads a small body, and repairs it if it is damaged. It returns nil if the
// body has been removed since the snapshot was opened.
func (s *leaderSnapshot) body(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
	o := s.g.osd
	unlock, err := o.holdFiles(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if !id.Resident() || !s.span.holds(id.Ino.Volume()) {
		return nil, fmt.Errorf("chunk %v is no small body of placement group %d: %w", id, s.g.id, objstore.Invalid)
	}
	b, err := s.base.body(id)
	switch {
	case err == nil && b == nil:
		return nil, fmt.Errorf("chunk %v is not in the snapshot of placement group %d: %w", id, s.g.id, objstore.NotFound)
	case !errors.Is(err, objstore.Corrupt):
		return b, err
	}
	s.g.mu.RLock()
	failed := s.g.err
	_, _, err = s.g.st.locateBody(id)
	s.g.mu.RUnlock()
	switch {
	case failed != nil: // the body may have been removed with the replica, not by the log
		return nil, failed
	case objstore.Gone(err):
		return nil, nil
	}
	return o.recovery.Repair(ctx, id)
}

// PullGroup sends a whole snapshot of a group that this OSD leads; see OpenSnapshot.
// It omits the bodies that a later log entry has removed.
func (o *OSD) PullGroup(ctx context.Context, pg uint32, send func(GroupPiece) error) error {
	s, err := o.openSnapshot(ctx, pg, false)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.sendAll(ctx, send)
}

func (s *leaderSnapshot) sendAll(ctx context.Context, send func(GroupPiece) error) error {
	if err := send(GroupPiece{Head: new(s.head)}); err != nil {
		return err
	}
	for after := []byte(nil); ; {
		items, more, err := s.Items(ctx, after, nil)
		if err != nil {
			return err
		}
		for _, it := range items {
			if err := s.sendItem(ctx, it, send); err != nil {
				return err
			}
		}
		if !more {
			return nil
		}
		after = items[len(items)-1].Key
	}
}

func (s *leaderSnapshot) sendItem(ctx context.Context, it Item, send func(GroupPiece) error) error {
	id, ok := bodyOfItem(it.Key)
	if !ok {
		return send(GroupPiece{Key: it.Key, Value: it.Value})
	}
	b, err := s.body(ctx, id)
	if err != nil || b == nil {
		return err
	}
	return send(GroupPiece{Key: volume.BodyKey(id), Value: b})
}
