package pool

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"pillarbox/objstore"
)

// OwnerName is the object that says whose a pool's place is.
const OwnerName = "pillarbox-store"

// owned is a Store that changes nothing in a place of another store.
type owned struct {
	Store
	mark []byte
	sure atomic.Bool
}

// Owned is a Store in a place that belongs to a store of Pillarbox, by its id. The
// first change marks the place, or finds by the mark of another that it was given
// to two: ids of chunks are no different there, and one would overwrite and remove
// what the other has. Reading needs no mark.
func Owned(s Store, fsid string) Store { return &owned{Store: s, mark: []byte(fsid)} }

// Claim marks a place for a store, if it is not. NotPermitted: it is another's.
func Claim(ctx context.Context, s Store, fsid string) error {
	return (&owned{Store: s, mark: []byte(fsid)}).claim(ctx)
}

func (o *owned) claim(ctx context.Context) error {
	if o.sure.Load() {
		return nil
	}
	for range 2 { // what was put is read again, for another may have come at the same time
		if err := o.checkMarker(ctx); !errors.Is(err, objstore.NotFound) {
			o.sure.CompareAndSwap(false, err == nil)
			return err
		}
		if err := o.Store.Put(ctx, OwnerName, o.mark); err != nil {
			return fmt.Errorf("write the pool's owner marker: %w", err)
		}
	}
	return fmt.Errorf("the owner marker is missing after upload: %w", objstore.Unavailable)
}

// checkMarker fails with NotFound without a marker, and with NotPermitted for that of another store.
func (o *owned) checkMarker(ctx context.Context) error {
	there := make([]byte, len(o.mark))
	switch err := o.Store.Get(ctx, OwnerName, 0, there); {
	case errors.Is(err, objstore.Corrupt): // the marker is shorter, so nothing was read
		return fmt.Errorf("the location belongs to another store or to another use of this one: object %s does not say %q; configure a different prefix: %w", OwnerName, o.mark, objstore.NotPermitted)
	case err == nil && string(there) != string(o.mark):
		return fmt.Errorf("the location belongs to another store according to object %s (%q; this store is %q); configure a different prefix, or, if that store is lost, restore it with 'pillarbox restore': %w", OwnerName, there, o.mark, objstore.NotPermitted)
	case err != nil:
		return fmt.Errorf("read the pool's owner marker: %w", err)
	}
	return nil
}

// Put implements Store.
func (o *owned) Put(ctx context.Context, name string, data []byte) error {
	if err := o.claim(ctx); err != nil {
		return err
	}
	return o.Store.Put(ctx, name, data)
}

// Create implements Store.
func (o *owned) Create(ctx context.Context, name string, data []byte) error {
	if err := o.claim(ctx); err != nil {
		return err
	}
	return o.Store.Create(ctx, name, data)
}

// Delete implements Store. It reads the marker each time, because a restore may have taken the place over.
func (o *owned) Delete(ctx context.Context, names []string) error {
	check := o.claim
	if o.sure.Load() {
		check = o.checkMarker
	}
	if err := check(ctx); errors.Is(err, objstore.NotFound) {
		return fmt.Errorf("nothing was deleted, because the owner marker %s is missing: %w", OwnerName, objstore.Unavailable)
	} else if err != nil {
		return err
	}
	return o.Store.Delete(ctx, names)
}
