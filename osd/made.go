package osd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pillarbox/internal/invariant"
	"pillarbox/internal/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// A session that a volume is lent to (coherence/delegation.go) works its changes out itself, answers who asked
// for them, and tells the leader, many at a time. The leader works them out again, with
// the same code over the same state, and so with the same result. NFS calls that a
// write delegation. Before anybody else learns something of the volume the loan is recalled, and the
// session says first what it has made.

// ApplyMade makes changes that the session of ctx's lease has made in volumes that are lent to it,
// in their order and in as few log entries as fit them. told hears what came of them once they are in order; p holds when
// ApplyMade returns. Unavailable: the session has to say first what it has (Hold), unless it says these changes again (r.Made).
func (o *OSD) ApplyMade(ctx context.Context, pg uint32, r objstore.Request, list []objstore.Made, p objstore.Promise, told func([]objstore.Outcome)) error {
	g, err := o.group(pg)
	if err != nil {
		return err
	}
	lease, ok := objstore.LeaseOf(ctx)
	if !ok || lease.Session != r.Session {
		return fmt.Errorf("changes of a session under no lease of its own: %w", objstore.Invalid)
	}
	if r.Made != 0 {
		rare.Hit(rare.ReplayAfterFailover)
		err = g.clients.AdmitReplay(ctx, r.Session)
	} else {
		err = errors.Join(o.sessions.Check(lease), g.clients.CheckActive(lease.Session))
	}
	if err != nil {
		return err
	}
	delta, out, at, err := g.applyMade(ctx, lease, r, list, p)
	if err != nil {
		return err
	}
	for _, m := range list {
		o.table.named(m.Change)
	}
	o.afterApply(delta)
	if o.roomToGrow() != nil {
		for i := range out {
			out[i].Next = 0 // it has to ask, and hears that there is no room
		}
	}
	o.endDelegationsNearQuota(pg, list, out)
	told(out)
	if p == objstore.Ordered {
		return nil
	}
	return g.durable(ctx, at)
}

func (g *group) applyMade(ctx context.Context, lease objstore.Lease, r objstore.Request, list []objstore.Made, p objstore.Promise) (volume.Delta, []objstore.Outcome, moment, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	err := g.waitRoom()
	if err == nil {
		err = g.canLead()
	}
	if err == nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", objstore.Unavailable, context.Cause(ctx))
	}
	if err == nil {
		err = g.osd.sessions.Check(lease)
	}
	for i := 0; err == nil && i < len(list); i++ {
		err = g.st.span.check(list[i].Change.Volume())
	}
	if err != nil {
		return nil, nil, moment{}, err
	}
	var logged volume.Delta
	out := make([]objstore.Outcome, 0, len(list))
	for len(out) < len(list) {
		all := &together{View: &g.st, keys: map[string][]byte{}, events: map[objstore.VolumeID][]objstore.Event{}}
		for len(out) < len(list) && all.size < madeEntryBytes {
			m := list[len(out)]
			r.Seq = m.Seq
			out = append(out, g.applyOne(all, r, m))
		}
		delta := all.delta()
		if len(delta) == 0 {
			continue
		}
		g.patient = p == objstore.Ordered
		_, err := g.propose(delta)
		g.patient = false
		if err != nil {
			return nil, nil, moment{}, err
		}
		for vol, events := range all.events {
			g.clients.Notify(r.Session, vol, events)
		}
		logged = append(logged, delta...)
	}
	return logged, out, g.moment(g.executed), nil
}

// madeEntryBytes is the size at which a batch continues in a new log entry. A small
// change, such as a truncation, can write megabytes of keys.
const madeEntryBytes = 2 << 20

// applyOne adds one change to others of the same entry. Called with mu held.
func (g *group) applyOne(all *together, r objstore.Request, m objstore.Made) objstore.Outcome {
	vol := m.Change.Volume()
	before, made, err := g.seen.result(all, r)
	if made || err != nil {
		return objstore.Outcome{Ino: before.Attr.Ino, Err: err}
	}
	if g.clients.Owner(vol) != r.Session {
		return objstore.Outcome{Err: fmt.Errorf("volume %d: %w", vol, objstore.Shared)}
	}
	delta, res, err := volume.ApplyWithTrash(all, m.Change, m.When, g.osd.trashPolicy())
	if err != nil {
		return objstore.Outcome{Err: err}
	}
	if invariant.Enabled {
		if err := checkChange(all, r, m.Change, delta, res); err != nil {
			return objstore.Outcome{Err: err}
		}
	}
	all.add(g.seen.keep(delta, r, res, g.osd.ticks.Load()))
	all.events[vol] = append(all.events[vol], objstore.EventsOf(m.Change, res)...)
	next, err := volume.Next(all, vol)
	return objstore.Outcome{Ino: res.Attr.Ino, Next: next, Err: err}
}

// together is a group's state with changes that are not in it yet.
type together struct {
	volume.View
	keys map[string][]byte
	size int // bytes of keys and values

	events map[objstore.VolumeID][]objstore.Event
}

// Get implements volume.View.
func (t *together) Get(key []byte) ([]byte, error) {
	if v, ok := t.keys[string(key)]; ok {
		return v, nil
	}
	return t.View.Get(key)
}

// Scan implements volume.View. What a client makes by itself needs none, but what it says again may be a
// change that an earlier leader had worked out.
func (t *together) Scan(prefix, after []byte, fn func(key, value []byte) bool) error {
	var own []string
	for k := range t.keys {
		if strings.HasPrefix(k, string(prefix)) && (after == nil || k > string(after)) {
			own = append(own, k)
		}
	}
	slices.Sort(own)
	more := true
	emit := func() {
		if v := t.keys[own[0]]; v != nil {
			more = fn([]byte(own[0]), v)
		}
		own = own[1:]
	}
	err := t.View.Scan(prefix, after, func(key, value []byte) bool {
		for more && len(own) > 0 && own[0] < string(key) {
			emit()
		}
		switch {
		case !more:
		case len(own) > 0 && own[0] == string(key):
			emit()
		default:
			more = fn(key, value)
		}
		return more
	})
	for err == nil && more && len(own) > 0 {
		emit()
	}
	return err
}

func (t *together) add(d volume.Delta) {
	for _, w := range d {
		if old, ok := t.keys[string(w.Key)]; ok {
			t.size -= len(w.Key) + len(old)
		}
		t.keys[string(w.Key)] = w.Value
		t.size += len(w.Key) + len(w.Value)
	}
}

func (t *together) delta() volume.Delta {
	d := make(volume.Delta, 0, len(t.keys))
	for k, v := range t.keys {
		d = append(d, volume.Write{Key: []byte(k), Value: v})
	}
	return d
}
