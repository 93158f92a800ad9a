package osd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A store of one host can follow the placement groups of a cluster, to be shipped
// outside in its place: whoever follows asks each group's leader what was committed
// since, or for the whole state if the leader's log does not reach back so far, and
// logs that here. What the cluster's OSDs keep about their clients stays there.

// Entry names an entry of a placement group's log.
type Entry struct{ Index, Term uint64 }

// followPrefix begins the key of the entry that a group has followed up to; no
// volume's key does.
const followPrefix = 0xfc

// followKey returns the key of a source group's position, and the local group that
// holds it. The copy never splits: it keeps a source group in its ancestor.
func (o *OSD) followKey(pg uint32) (key []byte, local uint32) {
	key, local = []byte{followPrefix, 0, 0, 0, 0}, pg%uint32(o.Groups())
	if local != pg {
		binary.BigEndian.PutUint16(key[1:], uint16(pg))
	}
	return key, local
}

const (
	changesRoom = 2 << 20 // bytes of changes in an answer, about
	followTicks = 600     // how long a leader keeps entries for who does not ask, if there are not too many
	missedTicks = 300     // from when on that is worth a warning
	stateRoom   = 4 << 20 // bytes of a whole state that are logged at once
)

// Changed is what a group committed behind an entry.
type Changed struct {
	Delta volume.Delta
	Last  Entry // as of which that is
	More  bool  // there is
}

// Changes reads what a group committed behind an entry: all that was when it was asked,
// unless there is More. Stale: the leader's log does not lead on from there.
func (o *OSD) Changes(ctx context.Context, pg uint32, after Entry) (c Changed, err error) {
	g, err := o.group(pg)
	if err != nil {
		return c, err
	}
	if err := g.confirmCommitted(ctx); err != nil {
		return c, err
	}
	entries, sp, more, err := g.behind(ctx, after)
	c.Last, c.More = after, more
	for _, e := range entries {
		d, err := deltaOf(e)
		if err != nil {
			return Changed{}, fmt.Errorf("placement group %d: %w", pg, err)
		}
		// A child's state is copied whole, and may already be newer than these entries.
		d = slices.DeleteFunc(d, func(w volume.Write) bool { return !sp.has(w.Key) })
		c.Delta, c.Last = append(c.Delta, volumes(d)...), Entry{e.GetIndex(), e.GetTerm()}
	}
	return c, err
}

// confirmCommitted returns when this member leads and its committed index covers every
// acknowledged change. A sole voter acknowledges a change before Raft commits it.
func (g *group) confirmCommitted(ctx context.Context) error {
	if err := g.confirm(ctx); err != nil {
		return err
	}
	g.mu.RLock()
	at := g.moment(g.executed)
	g.mu.RUnlock()
	if !at.alone {
		return nil
	}
	return g.wait(ctx, at)
}

// behind are committed entries behind one, as many as fit an answer. It notes that
// somebody follows.
func (g *group) behind(ctx context.Context, after Entry) (entries []*raftpb.Entry, sp span, more bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.canLead(); err != nil {
		return nil, sp, false, err
	}
	sp = g.st.span
	if err := objstore.CheckSplits(ctx, g.id, sp.splits()); err != nil {
		return nil, sp, false, err
	}
	if term, err := g.storage.Term(after.Index); err != nil || term != after.Term || after.Index > g.committed {
		return nil, sp, false, fmt.Errorf("placement group %d: the log does not lead on from entry %d: %w", g.id, after.Index, objstore.Stale)
	}
	g.followed, g.followedAt = after.Index, g.osd.ticks.Load()
	g.polls.note(after.Index, g.followedAt)
	if after.Index == g.committed {
		g.advancePins(after.Index, after.Index)
		return nil, sp, false, nil
	}
	entries, err = g.storage.Entries(after.Index+1, g.committed+1, changesRoom)
	if err != nil {
		return nil, sp, false, fmt.Errorf("placement group %d: read the log: %w", g.id, err)
	}
	last := entries[len(entries)-1].GetIndex()
	g.advancePins(after.Index, last)
	return entries, sp, last < g.committed, nil
}

// volumes is what a delta does to volumes.
func volumes(all volume.Delta) (d volume.Delta) {
	for _, w := range all {
		if isVolumes(w.Key) {
			d = append(d, w)
		}
	}
	return d
}

// OpenState is OpenSnapshot for a follower: the snapshot has only the keys of volumes,
// and every change to them that was committed before the call.
// The leader retains the log after it until the follower has read that with Changes.
// Ctx says how often the group has split; see objstore.WithSplits.
func (o *OSD) OpenState(ctx context.Context, pg uint32) (Snapshot, error) {
	return o.openState(ctx, pg)
}

func (o *OSD) openState(ctx context.Context, pg uint32) (*leaderSnapshot, error) {
	g, err := o.group(pg)
	if err != nil {
		return nil, err
	}
	if err := g.confirmCommitted(ctx); err != nil {
		return nil, err
	}
	g.mu.RLock()
	committed := g.committed
	g.mu.RUnlock()
	s, err := o.openSnapshot(ctx, pg, true)
	if err != nil {
		return nil, err
	}
	if err = objstore.CheckSplits(ctx, pg, s.span.splits()); err == nil && s.head.Index < committed {
		err = fmt.Errorf("placement group %d has not flushed entry %d yet: %w", pg, committed, objstore.Unavailable)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// State sends the whole snapshot of OpenState, as PullGroup does.
func (o *OSD) State(ctx context.Context, pg uint32, send func(GroupPiece) error) error {
	s, err := o.openState(ctx, pg)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.sendAll(ctx, send)
}

// keepFollowed lowers the index up to which the log is compacted for followers.
// Called with mu held.
func (g *group) keepFollowed(to uint64) uint64 {
	return min(g.keepShipped(to), g.keepPolled(to))
}

// keepShipped retains the log for a shipper. A member that does not lead keeps the
// entries of the previous flush too, for it may be asked next. Called with mu held.
func (g *group) keepShipped(to uint64) uint64 {
	switch {
	case !g.osd.Map().HasFlag(objstore.FlagShipped):
		return to
	case g.role == raft.StateLeader && g.unasked() > followTicks:
		return to
	case g.role == raft.StateLeader:
		return min(to, max(g.followed, to-min(to, cmp.Or(g.osd.limits.KeepEntries, keepEntries))))
	case g.followed == to:
		return 0
	}
	before := g.followed
	g.followed = to
	return min(to, before)
}

// unasked is for how many ticks a leader has not been asked what has changed.
func (g *group) unasked() int64 { return g.osd.ticks.Load() - g.followedAt }

// beginFollowed keeps what there is for who will ask a new leader. Called with mu held.
func (g *group) beginFollowed() {
	if first, err := g.storage.FirstIndex(); err == nil {
		g.followed, g.followedAt = first-1, g.osd.ticks.Load()
	}
}

// Followed is the entry up to which this store has followed a group; zero: none.
func (o *OSD) Followed(pg uint32) (e Entry, err error) {
	key, local := o.followKey(pg)
	err = o.View(local, func(v volume.View) error {
		b, err := v.Get(key)
		if err == nil && len(b) == 16 {
			e = Entry{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
		}
		return err
	})
	return e, err
}

// Follow logs what a group did up to an entry; zero: there is more to come before the
// state is one.
func (o *OSD) Follow(pg uint32, d volume.Delta, last Entry) error {
	key, local := o.followKey(pg)
	g, err := o.group(local)
	if err != nil {
		return err
	}
	note := volume.Write{Key: key}
	if last != (Entry{}) {
		note.Value = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, last.Index), last.Term)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.waitRoom(); err != nil {
		return err
	}
	_, err = g.propose(append(volumes(d), note))
	return err
}

// FollowState makes a group's state what pull sends, as State does, and logs what was
// different. Ctx says how often the source group has split; see objstore.WithSplits.
func (o *OSD) FollowState(ctx context.Context, pg uint32, pull func(take func(GroupPiece) error) error) error {
	o.files.RLock()
	defer o.files.RUnlock()
	if o.filesClosed {
		return ErrClosed
	}
	_, local := o.followKey(pg)
	g, err := o.group(local)
	if err != nil {
		return err
	}
	g.mu.RLock()
	index := g.executed
	g.mu.RUnlock()
	o.syncForMe()
	st, release, err := g.picture(ctx, index)
	if err != nil {
		return fmt.Errorf("placement group %d: %w", pg, err)
	}
	defer release()
	st.span.pg, st.span.stride = pg, st.span.first<<objstore.SplitsOf(ctx)
	next, stop := iter.Pull2(st.inOrder(&err))
	defer stop()
	f := &following{followBuffer: followBuffer{osd: o, pg: pg}, next: next}
	f.step()
	if failed := pull(f.take); failed != nil || err != nil {
		return errors.Join(failed, err)
	}
	if f.head == (Entry{}) {
		return fmt.Errorf("placement group %d: an empty answer: %w", pg, objstore.Invalid)
	}
	if failed := f.goTo(nil); failed != nil || err != nil {
		return errors.Join(failed, err)
	}
	return f.log(f.head)
}

// inOrder are the keys of volumes, then those of bodies, without values, as PullGroup has them.
func (s *state) inOrder(err *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		more := true
		*err = s.Scan(nil, nil, func(key, value []byte) bool {
			if isVolumes(key) && !isBody(key) {
				more = yield(key, value)
			}
			return more
		})
		if *err == nil && more {
			*err = s.bodies(nil, func(key []byte) bool { return yield(key, nil) })
		}
	}
}

// following compares a state that comes with the one that is here.
type following struct {
	followBuffer
	next func() (key, value []byte, ok bool)

	key, value []byte // that is here, and was not compared yet; nil: no more
	head       Entry
}

func (f *following) step() {
	key, value, ok := f.next()
	f.key, f.value = nil, nil
	if ok {
		f.key, f.value = bytes.Clone(key), bytes.Clone(value)
	}
}

// before says whether a key comes before another one in a state; nil is its end.
func before(a, b []byte) bool {
	switch {
	case a == nil || b == nil:
		return a != nil
	case isBody(a) != isBody(b):
		return isBody(b)
	}
	return bytes.Compare(a, b) < 0
}

// goTo removes what is here before a key that comes.
func (f *following) goTo(key []byte) error {
	for before(f.key, key) {
		if err := f.add(volume.Write{Key: f.key}); err != nil {
			return err
		}
		f.step()
	}
	return nil
}

func (f *following) take(p GroupPiece) error {
	if p.Head != nil {
		f.head = Entry{p.Head.Index, p.Head.Term}
		return nil
	}
	if !isVolumes(p.Key) {
		return nil
	}
	if err := f.goTo(p.Key); err != nil {
		return err
	}
	if bytes.Equal(f.key, p.Key) {
		same := isBody(p.Key) || bytes.Equal(f.value, p.Value) // bodies never change
		f.step()
		if same {
			return nil
		}
	}
	return f.add(volume.Write{Key: bytes.Clone(p.Key), Value: append([]byte{}, p.Value...)})
}

// followBuffer collects the differences between a snapshot and the copy of a group.
type followBuffer struct {
	osd   *OSD
	pg    uint32
	delta volume.Delta
	size  int
}

func (f *followBuffer) add(w volume.Write) error {
	f.delta = append(f.delta, w)
	if f.size += len(w.Key) + len(w.Value); f.size < stateRoom {
		return nil
	}
	return f.log(Entry{})
}

// log logs the buffered writes; see Follow.
func (f *followBuffer) log(last Entry) error {
	d := f.delta
	f.delta, f.size = nil, 0
	return f.osd.Follow(f.pg, d, last)
}
