package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/engine"
	"pillarbox/osd/internal/replica"
)

// A single-node store can follow the placement groups of a cluster, for backups and log
// shipping. It logs the changes that each leader has committed, or the difference to a
// snapshot if the leader's log does not reach back far enough. The keys that describe the
// cluster's clients are not copied.

// followKey returns the key of a source group's position, and the local group that
// holds it. The copy never splits: it keeps a source group in its ancestor.
func (mgr *Manager) followKey(pg uint32) (key []byte, local uint32) {
	key, local = []byte{followPrefix, 0, 0, 0, 0}, pg%uint32(mgr.replicas.Groups())
	if local != pg {
		binary.BigEndian.PutUint16(key[1:], uint16(pg))
	}
	return key, local
}

// OpenState is OpenSnapshot for a follower: the snapshot has only the keys of volumes,
// and every change to them that was committed before the call.
// The leader retains the log after it until the follower has read that with Changes.
// Ctx says how often the group has split; see objstore.WithSplits.
func (mgr *Manager) OpenState(ctx context.Context, pg uint32) (Snapshot, error) {
	return mgr.openState(ctx, pg)
}

func (mgr *Manager) openState(ctx context.Context, pg uint32) (*leaderSnapshot, error) {
	g, err := mgr.replicas.Group(pg)
	if err != nil {
		return nil, err
	}
	if err := g.ConfirmCommitted(ctx); err != nil {
		return nil, err
	}
	committed := g.Status().Committed
	s, err := mgr.openSnapshot(ctx, pg, true)
	if err != nil {
		return nil, err
	}
	if err = objstore.CheckSplits(ctx, pg, s.span.Splits()); err == nil && s.head.Index < committed {
		err = fmt.Errorf("placement group %d has not flushed entry %d yet: %w", pg, committed, objstore.Unavailable)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// State sends the whole snapshot of OpenState, as PullGroup does.
func (mgr *Manager) State(ctx context.Context, pg uint32, send func(GroupPiece) error) error {
	s, err := mgr.openState(ctx, pg)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.sendAll(ctx, send)
}

// Followed returns the last entry of a source group that this store has applied, or zero.
func (mgr *Manager) Followed(pg uint32) (e replica.Entry, err error) {
	key, local := mgr.followKey(pg)
	err = mgr.replicas.View(local, func(v volume.View) error {
		b, err := v.Get(key)
		if err == nil && len(b) == 16 {
			e = replica.Entry{Index: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:])}
		}
		return err
	})
	return e, err
}

// Follow logs a source group's writes up to an entry. A zero entry means that the copy is
// inconsistent until more writes follow.
func (mgr *Manager) Follow(pg uint32, d volume.Delta, last replica.Entry) error {
	key, local := mgr.followKey(pg)
	g, err := mgr.replicas.Group(local)
	if err != nil {
		return err
	}
	note := volume.Write{Key: key}
	if last != (replica.Entry{}) {
		note.Value = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, last.Index), last.Term)
	}
	_, err = g.Submit(append(replica.VolumeWrites(d), note))
	return err
}

// FollowState makes the copy of a group equal to a snapshot that pull streams from State,
// and logs the difference. Ctx says how often the source group has split; see
// objstore.WithSplits.
func (mgr *Manager) FollowState(ctx context.Context, pg uint32, pull func(take func(GroupPiece) error) error) error {
	unlock, err := mgr.eng.KeepOpen()
	if err != nil {
		return err
	}
	defer unlock()
	_, local := mgr.followKey(pg)
	g, err := mgr.replicas.Group(local)
	if err != nil {
		return err
	}
	index := g.Status().Executed
	mgr.replicas.SyncNow()
	st, release, err := g.StateAt(ctx, index)
	if err != nil {
		return fmt.Errorf("placement group %d: %w", pg, err)
	}
	defer release()
	st.Narrow(pg, objstore.SplitsOf(ctx))
	next, stop := iter.Pull2(st.InOrder(&err))
	defer stop()
	f := &following{followBuffer: followBuffer{mgr: mgr, pg: pg}, next: next}
	f.step()
	if failed := pull(f.take); failed != nil || err != nil {
		return errors.Join(failed, err)
	}
	if f.head == (replica.Entry{}) {
		return fmt.Errorf("placement group %d: an empty answer: %w", pg, objstore.Invalid)
	}
	if failed := f.goTo(nil); failed != nil || err != nil {
		return errors.Join(failed, err)
	}
	return f.log(f.head)
}

// following merges a streamed snapshot with the local copy.
type following struct {
	followBuffer
	next func() (key, value []byte, ok bool)

	key, value []byte // the next local item; nil at the end
	head       replica.Entry
}

func (f *following) step() {
	key, value, ok := f.next()
	f.key, f.value = nil, nil
	if ok {
		f.key, f.value = bytes.Clone(key), bytes.Clone(value)
	}
}

// before reports whether key a precedes key b in a snapshot. Nil is the end.
func before(a, b []byte) bool {
	switch {
	case a == nil || b == nil:
		return a != nil
	case engine.IsBody(a) != engine.IsBody(b):
		return engine.IsBody(b)
	}
	return bytes.Compare(a, b) < 0
}

// goTo deletes the local keys that precede a key of the snapshot.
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
		f.head = replica.Entry{Index: p.Head.Index, Term: p.Head.Term}
		return nil
	}
	if !engine.IsVolumeKey(p.Key) {
		return nil
	}
	if err := f.goTo(p.Key); err != nil {
		return err
	}
	if bytes.Equal(f.key, p.Key) {
		same := engine.IsBody(p.Key) || bytes.Equal(f.value, p.Value) // bodies never change
		f.step()
		if same {
			return nil
		}
	}
	return f.add(volume.Write{Key: bytes.Clone(p.Key), Value: append([]byte{}, p.Value...)})
}

// followBuffer collects the differences between a snapshot and the copy of a group.
type followBuffer struct {
	mgr   *Manager
	pg    uint32
	delta volume.Delta
	size  int
}

func (f *followBuffer) add(w volume.Write) error {
	f.delta = append(f.delta, w)
	if f.size += len(w.Key) + len(w.Value); f.size < stateRoom {
		return nil
	}
	return f.log(replica.Entry{})
}

// log logs the buffered writes; see Follow.
func (f *followBuffer) log(last replica.Entry) error {
	d := f.delta
	f.delta, f.size = nil, 0
	return f.mgr.Follow(f.pg, d, last)
}

// followPrefix starts the key that holds the position in a source group. No volume's key
// starts with it.
const followPrefix = 0xfc

// stateRoom is the size of the log entries that copy a snapshot.
const stateRoom = 4 << 20
