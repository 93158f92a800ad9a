package ship

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// Location is a pool.Store whose directories can be listed alone. In any other
// Store, finding the backups and the locks takes a listing of all objects.
type Location struct {
	pool.Store
	// Open returns the Store of the objects whose names begin with dir and a slash.
	Open func(ctx context.Context, dir string) (pool.Store, error)
}

// owned is pool.Owned, but a Location stays one.
func owned(store pool.Store, owner string) pool.Store {
	if l, ok := store.(*Location); ok {
		return &Location{pool.Owned(l.Store, owner), l.Open}
	}
	return pool.Owned(store, owner)
}

// eachBelow calls fn for the objects in a directory. The prefix ends with a slash.
func eachBelow(ctx context.Context, store pool.Store, prefix string, fn func(pool.Object)) (err error) {
	omitted := "" // from the listed names
	if l, ok := store.(*Location); ok {
		omitted = prefix
		store, err = l.Open(ctx, strings.TrimSuffix(prefix, "/"))
	}
	if err == nil {
		err = pool.Each(ctx, store, func(o pool.Object) error {
			if o.Name = omitted + o.Name; strings.HasPrefix(o.Name, prefix) {
				fn(o)
			}
			return nil
		})
	}
	if err == nil || omitted != "" && errors.Is(err, fs.ErrNotExist) { // the directory has had no object yet
		return nil
	}
	return fmt.Errorf("list %s in the backup location: %w", prefix, err)
}

// touch writes an object whose contents do not matter.
func touch(ctx context.Context, store pool.Store, name string) error {
	err := store.Put(ctx, name, []byte{'\n'})
	if errors.Is(err, objstore.NoSpace) { // a prune must work on a full disk
		err = store.Put(ctx, name, nil)
	}
	return err
}

// storedSize returns the size of an envelope, or 0 if it is missing, truncated or has no valid header.
func (bs *Backups) storedSize(ctx context.Context, name string) (int64, error) {
	head, size := make([]byte, headSize), 0
	err := bs.store.Get(ctx, name, 0, head)
	if err == nil {
		if size, _, err = parseHead(head); err != nil {
			return 0, nil //nolint:nilerr // the object is damaged
		}
		err = bs.store.Get(ctx, name, int64(size-1), head[:1])
	}
	switch {
	case errors.Is(err, objstore.NotFound), errors.Is(err, objstore.Corrupt):
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("look for object %s: %w", name, err)
	}
	return int64(size), nil
}
