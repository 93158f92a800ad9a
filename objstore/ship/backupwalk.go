package ship

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"pillarbox/objstore"
)

// walker visits the objects that backups need, except their manifests. It can visit one several times.
type walker struct {
	*Backups
	visit func(storedObject)

	// The rest is optional.
	enter  func(objstore.VolumeID)    // is told of each volume that has a visited object
	seen   map[string]bool            // pages and indexes that are not to be read again
	only   map[objstore.VolumeID]bool // skips the catalog's other volumes
	except *Backup                    // skips the pages and volumes that are equal in this backup

	damage error
}

// walk continues after a damaged page or index, and then fails with Corrupt.
func (w *walker) walk(ctx context.Context, b *Backup) error {
	w.damage = nil
	for _, name := range slices.Concat(b.logParts(), b.Index) {
		w.visit(storedObject{Name: name})
	}
	unread := slices.DeleteFunc(slices.Clone(b.Index), func(name string) bool { return !w.first(name) })
	err := w.eachChunk(ctx, unread, func(id objstore.ChunkID, c heldChunk) {
		w.entered(id.Ino.Volume())
		w.visit(storedObject{bodyName(id, c.length), c.size})
	})
	if err := w.tolerate(err); err != nil {
		return err
	}
	wanted := map[uint32]bool{}
	for vol := range w.only {
		wanted[pageNumber(vol)] = true
	}
	for i, p := range b.Catalog {
		w.visit(storedObject{Name: b.Parts[i]})
		if w.only != nil && !wanted[p.Number] || !w.first(b.Parts[i]) {
			continue
		}
		if err := w.tolerate(w.walkPage(ctx, b.Parts[i], p.Number)); err != nil {
			return err
		}
	}
	return w.damage
}

// tolerate notes Corrupt, and returns other errors.
func (w *walker) tolerate(err error) error {
	if !errors.Is(err, objstore.Corrupt) {
		return err
	}
	w.damage = cmp.Or(w.damage, err)
	return nil
}

// first reports whether an object is to be read.
func (w *walker) first(name string) bool {
	seen := w.seen[name]
	if w.seen != nil {
		w.seen[name] = true
	}
	return !seen
}

func (w *walker) entered(vol objstore.VolumeID) {
	if w.enter != nil {
		w.enter(vol)
	}
}

func (w *walker) walkPage(ctx context.Context, name string, number uint32) (err error) {
	var excepted []volumeEntry
	if w.except != nil {
		if i, ok := w.except.findPage(number); ok && w.except.Parts[i] == name {
			return nil
		} else if ok {
			if excepted, err = w.page(ctx, w.except.Parts[i]); err != nil {
				return err
			}
		}
	}
	entries, err := w.page(ctx, name)
	if err != nil {
		return err
	}
	var unread []volumeEntry
	for _, e := range entries {
		same := findVolume(excepted, e.ID)
		if w.only != nil && !w.only[e.ID] || same != nil && slices.Equal(same.Index, e.Index) && slices.Equal(same.Chunks, e.Chunks) {
			continue
		}
		w.entered(e.ID)
		read := func(o storedObject) bool { w.visit(o); return !w.first(o.Name) }
		e.Index, e.Chunks = slices.DeleteFunc(e.Index, read), slices.DeleteFunc(e.Chunks, read)
		unread = append(unread, e)
	}
	return w.walkVolumes(ctx, unread)
}

// walkVolumes visits the objects that the indexes of some volumes list.
func (w *walker) walkVolumes(ctx context.Context, entries []volumeEntry) error {
	type listed struct {
		objects []storedObject
		err     error
	}
	lists, _ := fetchAll(ctx, entries, func(ctx context.Context, e volumeEntry) (l listed, _ error) { // never fails
		parts, err := w.volumeParts(ctx, e)
		for _, p := range parts {
			l.objects = append(l.objects, p.storedObject)
		}
		if l.err = err; err == nil || errors.Is(err, objstore.Corrupt) {
			l.err = cmp.Or(w.eachChunk(ctx, namesOf(e.Chunks), func(id objstore.ChunkID, c heldChunk) {
				l.objects = append(l.objects, storedObject{bodyName(id, c.length), c.size})
			}), err)
		}
		return l, nil
	})
	for _, l := range lists {
		for _, o := range l.objects {
			w.visit(o)
		}
		if err := w.tolerate(l.err); err != nil {
			return err
		}
	}
	return nil
}

// names returns the objects that a backup needs, sorted. After an error, it lacks some.
func (bs *Backups) names(ctx context.Context, b *Backup) (names []string, _ error) {
	w := &walker{Backups: bs, visit: func(o storedObject) { names = append(names, o.Name) }}
	err := w.walk(ctx, b)
	slices.Sort(names)
	return slices.Compact(names), err
}
