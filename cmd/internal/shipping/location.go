package shipping

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/dirpool"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
)

// openLocation opens a backup directory, or the external pool that a configuration file describes.
func openLocation(ctx context.Context, path string) (pool.Store, error) {
	if st, err := os.Stat(path); err != nil || !st.IsDir() {
		store, err := poolconf.OpenFile(ctx, path)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w; give a pool configuration file or an existing backup directory", err)
		}
		return store, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	marked := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), pool.OwnerName) })
	if !marked && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		return nil, fault.Usage.Errorf("%s is neither empty nor a Pillarbox backup directory", path)
	}
	return dirpool.New(path), nil
}

// backupsIn opens the backups in a directory, or in the pool that a configuration file describes.
func backupsIn(ctx context.Context, location, keyFile string) (*ship.Backups, error) {
	store, err := openLocation(ctx, location)
	if err != nil {
		return nil, err
	}
	backups, err := openBackups(ctx, store, keyFile)
	if err != nil {
		return nil, fault.Opening(fmt.Errorf("%s: %w", location, err))
	}
	return backups, nil
}

func openBackups(ctx context.Context, store pool.Store, keyFile string) (*ship.Backups, error) {
	keys, err := seal.ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	return ship.OpenBackups(ctx, store, keys)
}

// openPools opens each external pool once. It is safe for concurrent use.
type openPools struct {
	open   poolconf.Opener
	mu     sync.Mutex
	stores map[string]pool.Store // by name
}

func (o *openPools) get(ctx context.Context, p *objstore.Pool) (pool.Store, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.stores[p.Name] == nil {
		store, err := o.open(ctx, p)
		if err != nil {
			return nil, fmt.Errorf("open pool %q (--pool NAME=FILE): %w", p.Name, err)
		}
		o.stores[p.Name] = store
	}
	return o.stores[p.Name], nil
}
