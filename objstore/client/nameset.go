package client

import (
	"context"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
)

// Before a name is made the kernel asks whether there is one, and holds the directory
// meanwhile. Where several hosts change a directory all the time no answer is still true
// when it comes, so none is kept and each message costs two questions. But a listing says
// which change it is as of, as pushes and results do. So each name is as the latest of them
// left it, in whatever order they come, and that there is no such name is known here.

// nameSet are all names of a directory. A nil one knows nothing.
type nameSet struct {
	missed  int    // questions for names that were not there
	listing bool   // the names are on their way
	listed  bool   // the names are known, and
	index   uint64 // which change the listing was as of
	names   map[string]nameState
	floor   uint64 // names that were gone by this change may have been forgotten
	prune   int    // at how many names that is done
}

// nameState is what the change with an index made of a name.
type nameState struct {
	there bool // perhaps: then the OSD is asked
	index uint64
}

const (
	missedMax  = 3    // with so many questions in vain all names are asked for,
	namesMax   = 2000 // unless there are more than these,
	missedMore = 1000 // and then again only after so many
	setCost    = 120  // bytes of memory of a name, beside its own
	lateMost   = 1024 // so many changes may have come before one that was made earlier
	always     = ^uint64(0)
)

// lacks says whether there surely is no such name. Of one that was just taken away only
// the OSD can tell: another host may not have heard of that yet, and show the name still to
// somebody who looks after it was said here to be gone.
func (s *nameSet) lacks(name string) bool {
	if s == nil || !s.listed {
		return false
	}
	_, known := s.names[name]
	return !known
}

// moved takes in which names a change that came by a stream made and took away. Under mu.
func (c *cache) moved(vc *cachedVolume, from *stream, events []objstore.Event, index uint64) {
	if len(vc.sets) == 0 {
		return
	}
	for _, e := range events {
		if e.Name == "" {
			continue
		}
		if index == 0 || from == nil || vc.from != nil && vc.from != from {
			clear(vc.sets)
			return
		}
		c.setState(vc, e.Dir, e.Name, e.Kind == objstore.Created, index)
		if e.NewName != "" {
			c.setState(vc, e.NewDir, e.NewName, true, index)
		}
	}
}

// setState takes in what the change with an index made of a name. Of names that were
// exchanged it hears twice: that they are there is true. Under mu.
func (c *cache) setState(vc *cachedVolume, dir objstore.Ino, name string, there bool, index uint64) {
	s := vc.sets[dir]
	if s == nil || !s.listing && !s.listed || index <= s.index {
		return
	}
	n, known := s.names[name]
	switch {
	case known && (n.index > index || n.index == index && n.there):
		return
	case !known && there && index <= s.floor: // it may be gone since
		delete(vc.sets, dir)
		return
	case !known:
		c.grow(vc, setCost+len(name))
	}
	s.names[name] = nameState{there, index}
	if len(s.names) < s.prune || index <= lateMost {
		return
	}
	s.floor = index - lateMost
	for name, n := range s.names {
		if !n.there && n.index <= s.floor {
			c.grow(vc, -setCost-len(name))
			delete(s.names, name)
		}
	}
	s.prune = 2*len(s.names) + lateMost
}

// madeHere takes in names of a change that the leader has not put in order yet: from now on only it
// can tell whether there are others such. Under mu.
func (c *cache) madeHere(vc *cachedVolume, events []objstore.Event) {
	note := func(dir objstore.Ino, name string) {
		s := vc.sets[dir]
		if s == nil || name == "" || !s.listing && !s.listed {
			return
		}
		if _, known := s.names[name]; !known {
			c.grow(vc, setCost+len(name))
		}
		if s.names[name] = (nameState{true, always}); len(s.names) > 2*namesMax {
			delete(vc.sets, dir)
		}
	}
	for _, e := range events {
		note(e.Dir, e.Name)
		note(e.NewDir, e.NewName)
	}
}

// asked takes in that a question for a name was answered, as of a change that is
// not known: from now on only the OSD can tell. Under mu.
func (c *cache) asked(q question, dir objstore.Ino, name string, absent bool) {
	if q.of == nil || q.of != c.vols[q.vol] {
		return
	}
	s := q.of.sets[dir]
	if s == nil {
		if !absent {
			return
		}
		s = &nameSet{}
		if q.of.sets == nil {
			q.of.sets = map[objstore.Ino]*nameSet{}
		}
		q.of.sets[dir] = s
		c.grow(q.of, setCost)
	}
	if absent {
		s.missed++
	}
	if s.listing || s.listed {
		if _, known := s.names[name]; !known {
			c.grow(q.of, setCost+len(name))
		}
		s.names[name] = nameState{true, always}
	}
}

// toList is the set of a directory whose names are to be asked for now; nil: not now.
func (c *cache) toList(q question, dir objstore.Ino) *nameSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	if q.of == nil || q.of != c.vols[q.vol] {
		return nil
	}
	s := q.of.sets[dir]
	if s == nil || s.listing || s.listed || s.missed < missedMax {
		return nil
	}
	s.listing, s.missed, s.names, s.prune = true, 0, map[string]nameState{}, namesMax+lateMost
	return s
}

// gotNames takes in the names that a set was to have, as of the change with the index
// (0: they are not to be had), and says whether a name is surely not among them.
func (c *cache) gotNames(q question, s *nameSet, dir objstore.Ino, from *stream, list []objstore.DirEntry, index uint64, name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if q.of != c.vols[q.vol] || q.of.sets[dir] != s {
		return false
	}
	if index == 0 || from == nil || q.of.from != nil && q.of.from != from || len(list) > namesMax {
		q.of.sets[dir] = &nameSet{missed: missedMax - missedMore}
		return false
	}
	q.of.from, q.of.answered = from, q.of.gen
	s.listing, s.listed, s.index = false, true, index
	for _, e := range list {
		n, known := s.names[e.Name]
		if !known {
			c.grow(q.of, setCost+len(e.Name))
		}
		if n.index <= index {
			s.names[e.Name] = nameState{true, index}
		}
	}
	defer c.bound()
	_, heard := q.of.names[nameKey{dir, name}] // since it was asked for
	return !heard && s.lacks(name)
}

// lacks asks for all names of a directory when it is time to, and says whether a name is
// surely not among them. Unavailable.
func (c *Client) lacks(ctx context.Context, dir objstore.Ino, name string) (bool, error) {
	if !c.cache.on.Load() {
		return false, nil
	}
	q := c.cache.ask(dir.Volume())
	s := c.cache.toList(q, dir)
	if s == nil {
		return false, nil
	}
	var index uint64
	err := c.queue.Flush(ctx, dir.Volume())
	if err != nil {
		c.cache.gotNames(q, s, dir, nil, nil, 0, name)
		return false, err
	}
	list, err := askVolume(ctx, c, dir.Volume(), func(ctx context.Context, osd OSD, pg uint32) (list []objstore.DirEntry, err error) {
		list, index, err = osd.ReadDir(ctx, pg, dir, 0, namesMax+1, false)
		return list, err
	})
	if err != nil {
		index = 0
	}
	absent := c.cache.gotNames(q, s, dir, c.under(c.pg(dir)), list, index, name)
	if routing.KindOf(err) == objstore.Unavailable {
		return false, err // to ask for the name would mean to wait once more
	}
	return absent, nil
}
