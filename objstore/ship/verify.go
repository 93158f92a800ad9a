package ship

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
)

// Verified is the result of checking one backup.
type Verified struct {
	Time       time.Time `json:"time"`
	Damaged    []string  `json:"damaged"`    // names of missing or damaged objects
	Unreadable int       `json:"unreadable"` // see Backup.Unreadable
}

// Verify reads and authenticates the objects of the latest backup that is not after
// at, or of all backups if at is zero. It reads each object once. Progress counts objects.
func (bs *Backups) Verify(ctx context.Context, at time.Time, progress func(done, total int64)) (results []Verified, err error) {
	times, err := bs.until(ctx, at)
	if err != nil {
		return nil, err
	}
	if !at.IsZero() {
		times = times[len(times)-1:]
	}
	damaged := map[string]bool{} // has every object that was checked
	for _, t := range times {
		v := Verified{Time: t, Damaged: []string{}}
		names := []string{backupName(t)}
		b, err := bs.Get(ctx, t)
		if err == nil {
			v.Unreadable = b.Unreadable
			names, err = bs.names(ctx, b)
		}
		if err != nil && !errors.Is(err, objstore.Corrupt) { // check finds the object again
			return nil, err
		}
		if err := bs.check(ctx, names, damaged, progress); err != nil {
			return nil, err
		}
		v.Damaged = append(v.Damaged, slices.DeleteFunc(names, func(name string) bool { return !damaged[name] })...)
		if err != nil && len(v.Damaged) == 0 { // authentic, but invalid
			return nil, err
		}
		slices.Sort(v.Damaged)
		results = append(results, v)
	}
	return results, nil
}

// check adds those of the objects to damaged that it lacks.
func (bs *Backups) check(ctx context.Context, names []string, damaged map[string]bool, progress func(done, total int64)) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { _, checked := damaged[name]; return checked })
	total := int64(len(damaged) + len(names))
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(transfers)
	for _, name := range names {
		g.Go(func() error {
			_, err := bs.object(ctx, name)
			if err != nil && !errors.Is(err, objstore.Corrupt) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			damaged[name] = err != nil
			progress(int64(len(damaged)), total)
			return nil
		})
	}
	return g.Wait()
}

// Mark returns the location's owner marker.
func (bs *Backups) Mark() Mark { return bs.mark }

// VerifySome reads the objects of a backup's volumes, from one ID on, until it has read about
// budget bytes. It returns the damaged objects, and the next ID, or 0 after the last volume.
func (bs *Backups) VerifySome(ctx context.Context, b *Backup, from objstore.VolumeID, budget int64) (damaged []string, next objstore.VolumeID, _ error) {
	var names []string
	w := &walker{Backups: bs, only: map[objstore.VolumeID]bool{}, visit: func(o storedObject) { names = append(names, o.Name) }}
	for i, _ := b.findPage(pageNumber(from)); i < len(b.Catalog) && next == 0; i++ {
		entries, err := bs.page(ctx, b.Parts[i])
		if err := w.tolerate(err); err != nil {
			return nil, 0, err
		}
		for _, e := range entries {
			if e.ID > from && budget <= 0 {
				next = cmp.Or(next, e.ID)
			} else if e.ID >= from {
				w.only[e.ID], budget = true, budget-e.Bytes
			}
		}
	}
	invalid, checked := w.walk(ctx, b), map[string]bool{}
	if err := w.tolerate(invalid); err != nil {
		return nil, 0, err
	}
	if err := bs.check(ctx, names, checked, func(_, _ int64) {}); err != nil {
		return nil, 0, err
	}
	if damaged = slices.DeleteFunc(names, func(name string) bool { return !checked[name] }); len(damaged) > 0 {
		invalid = nil
	}
	return damaged, next, invalid
}
