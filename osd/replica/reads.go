package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/engine"
)

// LocateBody is engine.State.LocateBody for the member's current state.
func (g *Group) LocateBody(id objstore.ChunkID) ([]byte, chunkstore.Loc, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.locateBody(id)
}

// locateBody needs mu shared, and releases it meanwhile.
func (g *Group) locateBody(id objstore.ChunkID) (body []byte, loc chunkstore.Loc, err error) {
	err = g.readPinned(g.mu.RUnlock, g.mu.RLock, func(st *engine.State) (err error) {
		body, loc, err = st.LocateBody(id)
		return err
	})
	return body, loc, err
}

// readQueue holds the reads that wait until a majority confirms the leadership. Reads that
// arrive during one confirmation share the next.
type readQueue struct {
	asking  bool
	asked   uint64
	sent    time.Time    // start of the running confirmation
	led     time.Time    // a majority confirmed that this member led then, or later
	waiting []chan error // for the running confirmation
	next    []chan error // for the next one
}

// confirm returns when this member was the leader at a moment after the call (the ReadIndex
// of Ongaro's thesis, 2014, section 6.4).
func (g *Group) confirm(ctx context.Context) error {
	g.mu.RLock()
	err := g.canLead()
	sole := g.soleVoter()
	g.mu.RUnlock()
	if err != nil || sole {
		return err
	}
	g.mu.Lock()
	if err := g.canLead(); err != nil {
		g.mu.Unlock()
		return err
	}
	done := make(chan error, 1)
	g.reads.next = append(g.reads.next, done)
	g.askRead()
	err = g.process()
	g.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("confirm the lead: %w: %w", objstore.Unavailable, context.Cause(ctx))
	}
}

// askRead starts a confirmation for the waiting reads, unless one is running.
func (g *Group) askRead() {
	q := &g.reads
	if q.asking || len(q.next) == 0 {
		return
	}
	q.asking, q.waiting, q.next = true, q.next, nil
	q.asked++
	q.sent = time.Now()
	g.rn.ReadIndex(binary.BigEndian.AppendUint64(nil, q.asked))
}

// confirmed releases the reads of the running confirmation.
func (q *readQueue) confirmed(request []byte) {
	if !q.asking || len(request) != 8 || binary.BigEndian.Uint64(request) != q.asked {
		return
	}
	for _, done := range q.waiting {
		done <- nil
	}
	q.asking, q.waiting = false, nil
	q.noteConfirmed(q.sent)
}

// noteConfirmed records that a majority has followed this member at some time, or later.
func (q *readQueue) noteConfirmed(at time.Time) {
	if at.After(q.led) {
		q.led = at
	}
}

func (q *readQueue) fail(err error) {
	for _, done := range append(q.waiting, q.next...) {
		done <- err
	}
	q.asking, q.waiting, q.next = false, nil, nil
}

// View runs fn on a group's state, which does not change meanwhile and may include
// uncommitted changes. Fn must not keep the view. Only a leader or a read-only set serves
// it.
func (rs *Set) View(pg uint32, fn func(volume.View) error) error {
	g, err := rs.Group(pg)
	if err != nil {
		return err
	}
	readLock{g}.Lock()
	defer readLock{g}.Unlock()
	if err := g.canLead(); err != nil && !rs.opt.ReadOnly {
		return err
	}
	return g.readStateShared(func(st *engine.State) error { return fn(st) })
}

// ViewMember is View for any member. A follower's state may be out of date.
func ViewMember(g *Group, fn func(volume.View) error) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.readStateShared(func(st *engine.State) error { return fn(st) })
}

func (g *Group) canLead() error {
	switch {
	case g.err != nil:
		return g.err
	case !g.leads:
		return g.notLeader()
	}
	return nil
}

// StateAt returns a private copy of the state as of a log index: the last flush and the
// entries since. It blocks no change. A flush that a crash interrupted may have stored parts
// of later entries. Those were committed, so any index that the leader chooses afterwards
// includes them. It fails with Stale if a flush has passed the index.
func (g *Group) StateAt(ctx context.Context, index uint64) (st *engine.State, release func(), err error) {
	if err := g.reached(ctx, index); err != nil {
		return nil, nil, err
	}
	entries, err := func() ([]*raftpb.Entry, error) {
		g.mu.RLock()
		defer g.mu.RUnlock()
		from := g.hard.applied
		switch {
		case g.err != nil:
			return nil, g.err
		case index < from:
			return nil, fmt.Errorf("entry %d is in the database: %w", from, objstore.Stale)
		}
		// No flush ends while mu is held, so the base's database version still exists.
		st, release = g.st.Fork(g.flushedSpan())
		if index == from {
			return nil, nil
		}
		return g.storage.Entries(from+1, index+1, 1<<62)
	}()
	for i := 0; i < len(entries) && err == nil; i++ {
		var delta volume.Delta
		delta, err = deltaOf(entries[i])
		err = errors.Join(err, noteSplit(st, entries[i]))
		st.Overlay(delta)
	}
	if err != nil && release != nil {
		release()
	}
	return st, release, err
}

// reached returns when the member knows that index is committed.
func (g *Group) reached(ctx context.Context, index uint64) error {
	g.mu.Lock()
	if g.err != nil || g.committed >= index {
		defer g.mu.Unlock()
		return g.err
	}
	if g.last == 0 {
		defer g.mu.Unlock()
		return fmt.Errorf("the state is still to come: %w", objstore.Unavailable)
	}
	w := waiter{index, make(chan error, 1)}
	g.waiters = append(g.waiters, w)
	g.mu.Unlock()
	return w.wait(ctx)
}

// Read runs ask on the leader's state for a client. The result, even NotFound, is committed, and includes
// every change that was acknowledged before the call. Index is the last entry that it includes.
func Read[T any](ctx context.Context, g *Group, vol objstore.VolumeID, ask func(volume.View) (T, error)) (answer T, index uint64, err error) {
	begin := g.clients.BeginRead
	if objstore.Peeks(ctx) {
		begin = g.clients.BeginPeek
	}
	if err := begin(ctx, vol); err != nil {
		return answer, 0, err
	}
	readLock{g}.Lock()
	err = g.canLead()
	if err == nil {
		err = g.readStateShared(func(st *engine.State) (err error) { answer, err = ask(st); return err })
	}
	if err != nil && !ShowsState(err) {
		readLock{g}.Unlock()
		return answer, 0, err
	}
	// On a single node, a logged change is final. A cluster's clients treat what they read as
	// committed, and do not sync it.
	at, final := g.position(g.executed), g.executed <= g.committed || g.set.opt.ReadUncommitted
	if !final {
		// The client that would replay the uncommitted changes may read them. Body IDs are the
		// exception, because they may still be reassigned.
		_, bodies := any(answer).([]objstore.Extent)
		bundle, _ := any(answer).(prefetch.Bundle)
		final = !bodies && len(bundle.Files) == 0 && g.clients.WillReplay(ctx, vol)
	}
	readLock{g}.Unlock()
	if final {
		return answer, at.index, cmp.Or(g.clients.AwaitRenames(ctx, vol), err)
	}
	return answer, at.index, cmp.Or(g.AwaitVisible(ctx, vol, at), err)
}

// ShowsState reports whether a client learns from an error what a volume contains.
func ShowsState(err error) bool {
	kind, _ := errors.AsType[objstore.Kind](err)
	return slices.Contains([]objstore.Kind{
		objstore.NotFound, objstore.Exist, objstore.NotDir, objstore.IsDir, objstore.NotEmpty, objstore.Stale, objstore.NoAttr,
	}, kind)
}

// AwaitVisible returns when the client in ctx may learn a volume's state at a position.
func (g *Group) AwaitVisible(ctx context.Context, vol objstore.VolumeID, at Position) error {
	if !g.set.opt.ReadUncommitted {
		if err := g.AwaitCommit(ctx, at); err != nil {
			return err
		}
	}
	return g.clients.AwaitRenames(ctx, vol)
}

// SearchVolumes begins a search in the leader's state.
func (g *Group) SearchVolumes(match func(key []byte) bool) (*engine.VolumeSearch, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if err := g.canLead(); err != nil {
		return nil, err
	}
	return g.st.SearchVolumes(match), nil
}

// BodyGone reports whether a small body has been removed, or its group has left this OSD.
func (rs *Set) BodyGone(pg uint32, id objstore.ChunkID) bool {
	g := rs.groups[pg].Load()
	if g == nil {
		return true
	}
	_, _, err := g.LocateBody(id)
	return objstore.Gone(err) || errors.Is(err, objstore.Elsewhere)
}
