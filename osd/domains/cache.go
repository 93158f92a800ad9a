// Package domains caches the quota and usage of domains for an OSD. A domain's accounts
// lie in many placement groups, so its usage is a sum that is too costly for each delivery.
// Only domains that are in use are loaded.
package domains

import (
	"context"
	"maps"
	"sync"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

const (
	// Refresh is the shortest time between two loads of a domain.
	Refresh = time.Second
	// noQuotaExpiry is how long a domain is taken to have no quota.
	noQuotaExpiry = 10 * time.Second
	// maxWait bounds the delay of a delivery.
	maxWait = time.Second
)

// Loader reads a domain. The result is loaded again when it is used after refresh, and
// expires after twice that time.
type Loader func(ctx context.Context, domain objstore.Ino) (u quota.Usage, refresh time.Duration, err error)

// Cache holds the domains that were used recently. A domain that cannot be loaded has no quota.
type Cache struct {
	load  Loader
	life  context.Context
	stop  context.CancelFunc
	loads sync.WaitGroup

	mu        sync.Mutex // a leaf
	entries   map[objstore.Ino]*entry
	nextSweep time.Time
	listings  map[objstore.Ino]listing
}

// listing holds the accounts of a domain that has a quota.
type listing struct {
	dir      objstore.Attr
	accounts []objstore.VolumeID
}

type entry struct {
	usage            quota.Usage
	refresh, expires time.Time
	loading          chan struct{} // closed when the load ends; nil if none runs
}

// New returns an empty cache.
func New(load Loader) *Cache {
	c := &Cache{load: load, entries: map[objstore.Ino]*entry{}, listings: map[objstore.Ino]listing{}}
	c.life, c.stop = context.WithCancel(context.Background())
	return c
}

// Close cancels the loads and waits for them.
func (c *Cache) Close() {
	c.mu.Lock()
	c.stop()
	c.mu.Unlock()
	c.loads.Wait()
}

// Get returns a domain's state. If that has expired, Get waits briefly for a load.
func (c *Cache) Get(ctx context.Context, domain objstore.Ino) quota.Usage {
	u, loaded := c.lookup(domain)
	if loaded == nil {
		return u
	}
	select {
	case <-loaded:
		u, _ = c.lookup(domain)
		return u
	case <-time.After(maxWait):
	case <-ctx.Done():
	}
	return quota.Usage{}
}

// Last returns a domain's latest known state without waiting, even if it has expired.
func (c *Cache) Last(domain objstore.Ino) quota.Usage {
	u, _ := c.lookup(domain)
	return u
}

// Forget drops a domain whose quota has changed.
func (c *Cache) Forget(domain objstore.Ino) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.entries, domain)
	delete(c.listings, domain)
}

// Accounts returns a domain's accounts, which the caller must not change. It calls list only if
// the attributes of the domain's directory have changed.
func (c *Cache) Accounts(dir objstore.Attr, list func() ([]objstore.VolumeID, error)) ([]objstore.VolumeID, error) {
	c.mu.Lock()
	known := c.listings[dir.Ino]
	c.mu.Unlock()
	if known.dir == dir {
		return known.accounts, nil
	}
	accounts, err := list()
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listings[dir.Ino] = listing{dir, accounts}
	return accounts, nil
}

// lookup starts a load if one is due. If u has expired, loaded is closed when it is replaced.
func (c *Cache) lookup(domain objstore.Ino) (u quota.Usage, loaded <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return u, nil
	}
	now := time.Now()
	if now.After(c.nextSweep) {
		c.nextSweep = now.Add(time.Minute)
		maps.DeleteFunc(c.entries, func(_ objstore.Ino, e *entry) bool { return e.loading == nil && now.After(e.expires) })
	}
	e := c.entries[domain]
	if e == nil {
		e = &entry{}
		c.entries[domain] = e
	}
	if e.loading == nil && !now.Before(e.refresh) {
		e.loading = make(chan struct{})
		c.loads.Go(func() { c.fill(domain, e) })
	}
	if now.Before(e.expires) {
		return e.usage, nil
	}
	return e.usage, e.loading
}

func (c *Cache) fill(domain objstore.Ino, e *entry) {
	u, refresh, err := c.load(c.life, domain)
	if err != nil {
		u, refresh = quota.Usage{}, Refresh
	}
	expiry := 2 * refresh
	if u.Limit == (quota.Amount{}) {
		expiry = noQuotaExpiry
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	close(e.loading)
	now := time.Now()
	*e = entry{usage: u, refresh: now.Add(refresh), expires: now.Add(expiry)}
}
