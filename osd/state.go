package osd

import (
	"bytes"
	"fmt"

	"github.com/tidwall/btree"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/internal/kvdb"
)

// layer holds what a run of log entries did to a group's keys; a nil value is a
// deleted key. Names that come and go within one layer never reach the disk.
type layer struct {
	keys   btree.Map[string, []byte]
	meta   int  // bytes of keys and values, bodies left out
	bodies int  // bytes of chunk bodies
	frees  bool // a chunk body is removed
	last   uint64
	term   uint64
	splits []*split // the flush creates their children
}

func (l *layer) put(w volume.Write) (bodyBytes int) {
	old, had := l.keys.Set(string(w.Key), w.Value)
	size := len(w.Value)
	if had {
		size -= len(old)
	} else {
		l.meta += len(w.Key)
	}
	if isBody(w.Key) {
		l.bodies += size
		l.frees = l.frees || w.Value == nil
		return size
	}
	l.meta += size
	return 0
}

func isBody(key []byte) bool {
	_, ok := volume.ParseBodyKey(key)
	return ok
}

// snapshot is the database as one flush left it.
type snapshot struct {
	db  *kvdb.Snapshot
	osd *OSD
}

func (s snapshot) get(key []byte) ([]byte, error) { return s.db.Get(key) }

// scanChunks calls fn in order for the chunks from one on, with their encoded locations.
// Fn may return kvdb.ErrStop.
func (s snapshot) scanChunks(from objstore.ChunkID, fn func(id objstore.ChunkID, loc []byte) error) error {
	return s.db.Scan([]byte{keyChunk}, chunkKey(from), func(key, value []byte) error {
		id, ok := parseChunkKey(key)
		if !ok {
			return fmt.Errorf("chunk key %x: %w", key, objstore.Corrupt)
		}
		return fn(id, value)
	})
}

// state is a group's keys: the layer being written, the one being flushed, and
// the database below. It is a volume.View. The group's mu guards it.
type state struct {
	span   span
	active *layer
	frozen *layer // nil unless a flush is under way
	base   snapshot
}

// Get implements volume.View.
func (s *state) Get(key []byte) ([]byte, error) {
	if err := s.span.checkKey(key); err != nil {
		return nil, err
	}
	if v, ok := s.active.keys.Get(string(key)); ok {
		return v, nil
	}
	if s.frozen != nil {
		if v, ok := s.frozen.keys.Get(string(key)); ok {
			return v, nil
		}
	}
	if id, ok := volume.ParseBodyKey(key); ok {
		return s.base.body(id)
	}
	return s.base.get(s.span.key(key))
}

// body reads a resident chunk whole.
func (s snapshot) body(id objstore.ChunkID) ([]byte, error) {
	loc, ok, err := s.locate(id)
	if err != nil || !ok {
		return nil, err
	}
	b := make([]byte, loc.Len)
	if err := s.osd.readChunk(loc, id, 0, b); err != nil {
		return nil, err
	}
	return b, nil
}

// locate finds a chunk that a flush has written down.
func (s snapshot) locate(id objstore.ChunkID) (chunkstore.Loc, bool, error) {
	v, err := s.get(chunkKey(id))
	if err != nil || v == nil {
		return chunkstore.Loc{}, false, err
	}
	loc, err := decodeLoc(v)
	return loc, err == nil, err
}

// cursor walks one layer's keys that have a prefix.
type cursor struct {
	it     btree.MapIter[string, []byte]
	prefix string
	ok     bool
}

func newCursor(l *layer, prefix, after []byte) *cursor {
	c := &cursor{prefix: string(prefix)}
	if l == nil || l.keys.Len() == 0 {
		return c
	}
	c.it = l.keys.Iter()
	from := prefix
	if after != nil && bytes.Compare(after, prefix) > 0 {
		from = after
	}
	c.ok = c.it.Seek(string(from))
	if c.ok && after != nil && c.it.Key() == string(after) {
		c.ok = c.it.Next()
	}
	c.check()
	return c
}

func (c *cursor) check() {
	if c.ok {
		k := c.it.Key()
		c.ok = len(k) >= len(c.prefix) && k[:len(c.prefix)] == c.prefix
	}
}

func (c *cursor) next() {
	c.ok = c.it.Next()
	c.check()
}

// Scan implements volume.View: a merge of the layers over the database, the
// newest value of each key winning.
func (s *state) Scan(prefix, after []byte, fn func(key, value []byte) bool) error {
	if err := s.span.checkKey(prefix); err != nil {
		return err
	}
	return s.scanOver(func(fn func(key, value []byte) bool) (more bool, err error) {
		return s.base.scan(s.span, prefix, after, fn)
	}, prefix, after, fn)
}

// scanOver is Scan with what is below the layers.
func (s *state) scanOver(below func(fn func(key, value []byte) bool) (more bool, err error), prefix, after []byte, fn func(key, value []byte) bool) error {
	up := []*cursor{newCursor(s.active, prefix, after), newCursor(s.frozen, prefix, after)}
	// emit hands out what the layers have below limit ("" is no limit), and says
	// whether they also have limit itself.
	emit := func(limit string, bounded bool) (shadowed, more bool) {
		for {
			var best *cursor
			for _, c := range up {
				if c.ok && (best == nil || c.it.Key() < best.it.Key()) {
					best = c
				}
			}
			if best == nil || bounded && best.it.Key() > limit {
				return false, true
			}
			key, value := best.it.Key(), best.it.Value()
			for _, c := range up {
				if c.ok && c.it.Key() == key {
					c.next()
				}
			}
			if k := []byte(key); value != nil && s.span.has(k) && !fn(k, value) { // layers may predate a split
				return false, false
			}
			if bounded && key == limit {
				return true, true
			}
		}
	}
	more, err := below(func(key, value []byte) bool {
		shadowed, more := emit(string(key), true)
		if !more || shadowed {
			return more
		}
		return fn(key, value)
	})
	if err == nil && more {
		emit("", false)
	}
	return err
}
