package recovery

import (
	"time"

	"pillarbox/osd/internal/diskorder"
)

// queue holds the transfers that the latest sweep has found, in disk order. Its first entry
// is the sweep's cursor, so one walk over the keys serves any number of transfers.
type queue struct {
	list   *diskorder.List
	groups sweeps // of the entries
	total  task   // sums of the entries
}

// taskOf is the inverse of the encoding in enqueue.
func taskOf(e diskorder.Entry) task {
	v := verdict{lacking, int(e.Note[0]), int(e.Note[1]), int(e.Note[2])}
	return task{verdict: v, takeover: e.Note[3] != 0, position: e.Position, bytes: int64(v.missing) * int64(e.Size)}
}

// enqueue adds a chunk in state lacking to the queue.
func (b *backlog) enqueue(c *inspection, now time.Time) error {
	e := diskorder.Entry{ID: c.ID, Position: c.Position, Size: uint32(c.Size), Note: [4]uint8{uint8(c.missing), uint8(c.lost), uint8(c.blocked)}}
	if c.before.takeover {
		e.Note[3] = 1
	}
	if err := b.queue.list.Add(e); err != nil {
		return err
	}
	g, _ := b.layout.groupOf(c.ID)
	b.queue.groups.add(g, task{verdict: verdict{state: lacking}, position: c.Position, due: now})
	b.queue.total.merge(taskOf(e))
	return nil
}

// dequeue lists up to n chunks of the queue individually. After an error, a sweep covers the rest.
func (b *backlog) dequeue(n int, now time.Time) error {
	q := &b.queue
	e, ok := q.list.First()
	for ; ok && n > 0 && len(b.chunks) < b.limit; e, ok = q.list.First() {
		t := taskOf(e)
		q.total.merge(task{verdict: verdict{missing: -t.missing, lost: -t.lost, blocked: -t.blocked}, bytes: -t.bytes})
		if t.entered, t.due = now, now; b.chunks[e.ID] == nil || b.chunks[e.ID].state != released {
			b.put(e.ID, t)
		}
		if err := q.list.Next(); err != nil {
			q.moveTo(b.sweeps)
			return err
		}
		n--
	}
	for _, t := range q.groups {
		t.position = max(t.position, e.Position)
	}
	if !ok {
		q.reset()
	}
	return nil
}

// moveTo replaces the queue by sweeps from its cursor on.
func (q *queue) moveTo(s sweeps) {
	for g, t := range q.groups {
		s.add(g, *t)
	}
	q.reset()
}

func (q *queue) reset() {
	q.list.Close()
	q.groups, q.total = sweeps{}, task{}
}
