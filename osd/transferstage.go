package osd

import (
	"bytes"
	"cmp"
	"errors"

	"pillarbox/osd/chunkstore"
)

// stageBytes is how much a stage buffers before it writes to the disk.
const stageBytes = 2 << 20

// stage holds the difference between a replica and a snapshot, under its own prefix in
// the database. The replica is unchanged until the snapshot is installed. The staged
// items survive a restart, and the next transfer starts from them.
type stage struct {
	g      *group
	record transferRecord
	saved  bool     // record is in the database
	base   snapshot // the replica and the staged items when the transfer began

	items  []stagedItem
	bodies [][]byte // data of the stagedBody items, in order
	freed  []chunkstore.Loc
	size   int
}

// view calls fn in order with the items after a key, as they would be if the staged
// items of base were applied, until fn returns false.
func (s *stage) view(after []byte, fn func(stagedItem) bool) error {
	c := s.base.staged(s.g.id, after)
	defer c.close()
	more := true
	// emit passes on the staged items up to last, and reports whether last was one of them.
	emit := func(last []byte) (found bool) {
		for ; more && c.ok && !beyond(c.item.Key, last); c.next() {
			found = bytes.Equal(c.item.Key, last)
			more = c.item.op == stagedDelete || fn(c.item)
		}
		more = more && c.err == nil
		return found
	}
	err := s.base.items(s.record.span, after, func(it Item) bool {
		if !emit(it.Key) && more {
			more = fn(stagedItem{Item: it})
		}
		return more
	})
	if err == nil {
		emit(nil)
	}
	return errors.Join(err, c.err)
}

// put stages an item in place of old, which is the zero value if the view lacks the key.
// Body is the data of a stagedBody.
func (s *stage) put(old, item stagedItem, body []byte) error {
	switch old.op {
	case stagedWant:
		s.g.catchUp.bytesLeft.Add(-old.length())
	case stagedBody:
		s.freed = append(s.freed, old.loc)
	}
	switch item.op {
	case stagedWant:
		s.g.catchUp.bytesLeft.Add(item.length())
	case stagedBody:
		s.bodies = append(s.bodies, body)
	}
	s.items = append(s.items, item)
	if s.size += len(item.Key) + len(item.Value) + len(body) + itemOverhead; s.size < cmp.Or(s.g.osd.limits.TransferBytes, stageBytes) && len(s.freed) < batchFrees {
		return nil
	}
	return s.commit()
}

// commit makes the buffered items durable.
func (s *stage) commit() error {
	if len(s.items) == 0 {
		return nil
	}
	return s.save()
}

// save makes the buffered items and the transfer record durable.
//
// Bodies are appended and recorded under one hold of flushMu, and the flush mark moves
// past them in the same transaction as their items. After a crash, a body is therefore
// either staged or behind the mark, where findRecent frees it.
func (s *stage) save() error {
	o := s.g.osd
	o.flushMu.Lock()
	defer o.flushMu.Unlock()
	if err := o.canWrite(); err != nil {
		return err
	}
	if err := s.appendBodies(); err != nil {
		return err
	}
	err := o.writeBatch(func(b *batch) error {
		if !s.saved {
			writes, err := o.setTransfer(s.g.id, &s.record)
			if err != nil {
				return err
			}
			b.add(writes)
		}
		return s.addItems(b)
	})
	if err != nil {
		return err
	}
	s.saved, s.items, s.bodies, s.freed, s.size = true, nil, nil, nil, 0
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	s.g.catchUp.staged = s.record.index
	return nil
}

// appendBodies writes the buffered bodies to a segment. Called with flushMu held.
func (s *stage) appendBodies() (err error) {
	chunks := s.g.osd.chunks
	start, bodies := chunks.Position(chunkstore.Resident), s.bodies
	for i := range s.items {
		item := &s.items[i]
		if item.op != stagedBody {
			continue
		}
		id, _ := bodyOfItem(item.Key)
		if item.loc, err = chunks.Append(chunkstore.Resident, id, bodies[0]); err != nil {
			return errors.Join(err, chunks.Discard(chunkstore.Resident, start))
		}
		bodies = bodies[1:]
	}
	return nil
}

// addItems adds the buffered items to a batch. Bodies, freed space and the mark share
// one transaction; stageBytes and batchFrees keep it small enough.
func (s *stage) addItems(b *batch) error {
	o := s.g.osd
	var atomic []kv
	for _, item := range s.items {
		write := kv{stagedKey(s.g.id, item.Key), item.encode()}
		if _, body := bodyOfItem(item.Key); body {
			atomic = append(atomic, write)
		} else {
			b.add([]kv{write})
		}
	}
	for _, loc := range s.freed {
		atomic = append(atomic, b.free(loc)...)
	}
	if len(s.bodies) > 0 {
		m, err := o.loadMark()
		if err != nil {
			return err
		}
		m.resident = o.chunks.Position(chunkstore.Resident)
		atomic = append(atomic, kv{[]byte{keyMark}, m.encode()})
	}
	b.add(atomic)
	return nil
}

// wanted lists the next staged bodies that are yet to be fetched, about as many as fit
// one response.
func (s snapshot) wanted(pg uint32, after []byte) ([]stagedItem, error) {
	c := s.staged(pg, after)
	defer c.close()
	var items []stagedItem
	for size := int64(0); c.ok && size < responseBytes && len(items) < MaxChunkList; c.next() {
		if c.item.op == stagedWant {
			items, size = append(items, c.item), size+c.item.length()
		}
	}
	return items, c.err
}

// wantedBytes adds up the staged bodies that are yet to be fetched.
func (s snapshot) wantedBytes(pg uint32) (n int64, err error) {
	c := s.staged(pg, beforeBodies)
	defer c.close()
	for ; c.ok; c.next() {
		if c.item.op == stagedWant {
			n += c.item.length()
		}
	}
	return n, c.err
}
