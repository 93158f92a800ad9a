package shipping

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/dirpool"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
)

// Opener opens one directory of a location, or all of it if dir is empty.
type Opener func(ctx context.Context, dir string) (pool.Store, error)

// OpenLocation opens a backup directory, or the external pool that a configuration file describes.
func OpenLocation(ctx context.Context, path string) (pool.Store, Opener, error) {
	open, listsDirectories, err := locate(path)
	if err != nil {
		return nil, nil, err
	}
	store, err := open(ctx, "")
	if err != nil || !listsDirectories {
		return store, open, err
	}
	return &ship.Location{Store: store, Open: open}, open, nil
}

// locate reads a configuration file only once, because it may be a pipe.
func locate(path string) (_ Opener, listsDirectories bool, _ error) {
	if st, err := os.Stat(path); err != nil || !st.IsDir() {
		l, err := poolconf.Load(path)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%s: %w; give a pool configuration file or an existing backup directory", path, fs.ErrNotExist)
		}
		open := func(ctx context.Context, dir string) (pool.Store, error) { return l.Open(ctx, dir, layer.NewMetrics()) }
		return open, err == nil && l.ListsDirectories(), err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, false, err
	}
	marked := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), pool.OwnerName) })
	if !marked && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		return nil, false, fault.Usage.Errorf("%s is neither empty nor a Pillarbox backup directory", path)
	}
	return func(_ context.Context, dir string) (pool.Store, error) {
		return dirpool.New(filepath.Join(path, dir)), nil
	}, true, nil
}

// BackupsIn opens the backups in a directory, or in the pool that a configuration file describes.
func BackupsIn(ctx context.Context, location, keyFile string) (*ship.Backups, error) {
	store, _, err := OpenLocation(ctx, location)
	if err != nil {
		return nil, err
	}
	backups, err := OpenBackups(ctx, store, keyFile)
	if err != nil {
		return nil, fault.Opening(fmt.Errorf("%s: %w", location, err))
	}
	return backups, nil
}

// OpenBackups fails with NotFound if the location holds no backups.
func OpenBackups(ctx context.Context, store pool.Store, keyFile string) (*ship.Backups, error) {
	keys, err := seal.ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	backups, err := ship.OpenBackups(ctx, store, keys)
	if errors.Is(err, objstore.NotFound) { // on Swift, only a listing reveals that the container is missing
		if _, _, err := store.List(ctx, ""); errors.As(err, new(*pool.MissingLocation)) {
			return nil, err
		}
	}
	return backups, err
}

// OpenOnce returns an opener that keeps each pool in stores, by name. It is safe for concurrent use.
func OpenOnce(open poolconf.Opener, stores map[string]pool.Store) poolconf.Opener {
	var mu sync.Mutex
	return func(ctx context.Context, p *objstore.Pool) (pool.Store, error) {
		mu.Lock()
		defer mu.Unlock()
		if stores[p.Name] == nil {
			store, err := open(ctx, p)
			if err != nil {
				return nil, fmt.Errorf("open pool %q (--pool NAME=FILE): %w", p.Name, err)
			}
			stores[p.Name] = store
		}
		return stores[p.Name], nil
	}
}
