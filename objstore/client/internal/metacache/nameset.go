package metacache

import (
	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
)

// NameSet has all names of a directory, so that the cache can answer lookups of absent names.
// The kernel sends one before each create, while it holds the directory's lock.
//
// The listing, the invalidations and the results of changes all carry a log index. Each name
// takes its state from the highest one. A nil NameSet knows nothing.
type NameSet struct {
	misses  int  // lookups of absent names that the leader has answered
	loading bool // the listing is in flight
	loaded  bool
	index   uint64 // of the listing
	names   map[string]nameState
	floor   uint64 // names that were removed up to this index may have been pruned
	pruneAt int    // the number of names that starts the next pruning
}

// nameState is the state of a name after the change with a log index.
type nameState struct {
	mayExist bool
	index    uint64
}

// NameSetLimit is the largest number of names for which a directory gets a NameSet.
const NameSetLimit = 2000

const (
	missesBeforeLoad  = 3
	missesBeforeRetry = 1000       // after a directory was too large, or its listing failed
	setCost           = 120        // bytes of memory for a name, besides its length
	maxReordering     = 1024       // how many later changes may arrive before an earlier one
	leaderOnly        = ^uint64(0) // an index that no change overrides, so lookups go to the leader
)

// excludes reports whether a name is certainly absent. Only the leader can say so of a name that
// was just removed: another host may still show it until its invalidation arrives.
func (s *NameSet) excludes(name string) bool {
	if s == nil || !s.loaded {
		return false
	}
	_, known := s.names[name]
	return !known
}

// BeginNameSet returns a directory's set if the client should list its names now, or else nil.
// The caller must pass a set to EndNameSet or CancelNameSet.
func (c *Cache) BeginNameSet(t Ticket, dir objstore.Ino) *NameSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.vc == nil || t.vc != c.volumes[t.vol] {
		return nil
	}
	s := t.vc.nameSets[dir]
	if s == nil || s.loading || s.loaded || s.misses < missesBeforeLoad {
		return nil
	}
	s.loading, s.misses, s.names, s.pruneAt = true, 0, map[string]nameState{}, NameSetLimit+maxReordering
	return s
}

// EndNameSet fills a set from a listing at a log index, which is 0 if the request failed.
// It reports whether name is certainly absent.
func (c *Cache) EndNameSet(t Ticket, s *NameSet, dir objstore.Ino, stream *lease.Stream, list []objstore.DirEntry, index uint64, name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.vc != c.volumes[t.vol] || t.vc.nameSets[dir] != s {
		return false
	}
	if index == 0 || stream == nil || t.vc.stream != nil && t.vc.stream != stream || len(list) > NameSetLimit {
		t.vc.nameSets[dir] = &NameSet{misses: missesBeforeLoad - missesBeforeRetry}
		return false
	}
	t.vc.stream, t.vc.lastStored = stream, t.vc.gen
	s.loading, s.loaded, s.index = false, true, index
	for _, e := range list {
		n, known := s.names[e.Name]
		if !known {
			c.grow(t.vc, setCost+len(e.Name))
		}
		if n.index <= index {
			s.names[e.Name] = nameState{true, index}
		}
	}
	defer c.evict()
	_, cached := t.vc.names[nameKey{dir, name}] // stored while the listing was in flight
	return !cached && s.excludes(name)
}

// CancelNameSet ends a listing that the client has given up. The next lookup starts another.
func (c *Cache) CancelNameSet(t Ticket, s *NameSet, dir objstore.Ino) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.vc.nameSets[dir] == s {
		t.vc.nameSets[dir] = &NameSet{misses: missesBeforeLoad}
	}
}

// countLookup records the response to a lookup. It has no log index, so later lookups of that
// name cannot use the set.
func (c *Cache) countLookup(t Ticket, dir objstore.Ino, name string, absent bool) {
	if t.vc == nil || t.vc != c.volumes[t.vol] {
		return
	}
	if !absent {
		c.countFound(t.vc, dir)
	}
	s := t.vc.nameSets[dir]
	if s == nil {
		if !absent {
			return
		}
		s = &NameSet{}
		if t.vc.nameSets == nil {
			t.vc.nameSets = map[objstore.Ino]*NameSet{}
		}
		t.vc.nameSets[dir] = s
		c.grow(t.vc, setCost)
	}
	if absent {
		s.misses++
	}
	if s.loading || s.loaded {
		if _, known := s.names[name]; !known {
			c.grow(t.vc, setCost+len(name))
		}
		s.names[name] = nameState{true, leaderOnly}
	}
}

// updateNameSets records the names that a change has created and removed.
func (c *Cache) updateNameSets(vc *volumeCache, stream *lease.Stream, events []objstore.Event, index uint64) {
	if len(vc.nameSets) == 0 {
		return
	}
	for _, e := range events {
		if e.Name == "" {
			continue
		}
		if index == 0 || stream == nil || vc.stream != nil && vc.stream != stream {
			clear(vc.nameSets)
			return
		}
		c.setNameState(vc, e.Dir, e.Name, e.Kind == objstore.Created, index)
		if e.NewName != "" {
			c.setNameState(vc, e.NewDir, e.NewName, true, index)
		}
	}
}

// setNameState records the state of a name after a change. An exchange reports each name both
// as removed and as created, and created wins.
func (c *Cache) setNameState(vc *volumeCache, dir objstore.Ino, name string, mayExist bool, index uint64) {
	s := vc.nameSets[dir]
	if s == nil || !s.loading && !s.loaded || index <= s.index {
		return
	}
	n, known := s.names[name]
	switch {
	case known && (n.index > index || n.index == index && n.mayExist):
		return
	case !known && mayExist && index <= s.floor: // its later removal may have been pruned
		delete(vc.nameSets, dir)
		return
	case !known:
		c.grow(vc, setCost+len(name))
	}
	s.names[name] = nameState{mayExist, index}
	if len(s.names) < s.pruneAt || index <= maxReordering {
		return
	}
	s.floor = index - maxReordering
	for name, n := range s.names {
		if !n.mayExist && n.index <= s.floor {
			c.grow(vc, -setCost-len(name))
			delete(s.names, name)
		}
	}
	s.pruneAt = 2*len(s.names) + maxReordering
}

// addLocalNames records the names of a local change. It has no log index yet, so later lookups
// of those names cannot use the set.
func (c *Cache) addLocalNames(vc *volumeCache, events []objstore.Event) {
	note := func(dir objstore.Ino, name string) {
		s := vc.nameSets[dir]
		if s == nil || name == "" || !s.loading && !s.loaded {
			return
		}
		if _, known := s.names[name]; !known {
			c.grow(vc, setCost+len(name))
		}
		if s.names[name] = (nameState{true, leaderOnly}); len(s.names) > 2*NameSetLimit {
			delete(vc.nameSets, dir)
		}
	}
	for _, e := range events {
		note(e.Dir, e.Name)
		note(e.NewDir, e.NewName)
	}
}
