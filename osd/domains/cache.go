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

// Listing holds the entries of a directory that count towards a quota.
type Listing struct {
	Accounts []objstore.VolumeID
	Dirs     []objstore.Ino // of the root volume
}

// listing is the Listing of a directory at or below a quota.
type listing struct {
	Listing
	dir objstore.Attr
}

// state is the outcome of a load.
type state struct {
	usage  quota.Usage
	failed bool
}

type entry struct {
	state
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
	return c.Tightest(ctx, []objstore.Ino{domain})
}

// Tightest combines the states of the directories above an account with quota.Tighter. It
// loads them in parallel, and waits no longer than Get. It does not wait at all if the last
// load of one of them has failed: each rarely used hash directory would repeat that delay.
func (c *Cache) Tightest(ctx context.Context, dirs []objstore.Ino) (tightest quota.Usage) {
	type load struct {
		dir  objstore.Ino
		done <-chan struct{}
	}
	var loads []load
	outage := false
	for _, dir := range dirs {
		if s, loaded := c.lookup(dir); loaded != nil {
			loads = append(loads, load{dir, loaded})
		} else {
			tightest, outage = quota.Tighter(tightest, s.usage), outage || s.failed
		}
	}
	if len(loads) == 0 || outage {
		return tightest
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	for _, l := range loads {
		select {
		case <-l.done:
		case <-ctx.Done():
		}
		if s, loaded := c.lookup(l.dir); loaded == nil {
			tightest = quota.Tighter(tightest, s.usage)
		}
	}
	return tightest
}

// LastTightest is Tightest for the states that Last returns.
func (c *Cache) LastTightest(dirs []objstore.Ino) (tightest quota.Usage) {
	for _, dir := range dirs {
		tightest = quota.Tighter(tightest, c.Last(dir))
	}
	return tightest
}

// Last returns a domain's latest known state without waiting, even if it has expired.
func (c *Cache) Last(domain objstore.Ino) quota.Usage {
	s, _ := c.lookup(domain)
	return s.usage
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
	found, err := c.List(dir, func() (Listing, error) {
		accounts, err := list()
		return Listing{Accounts: accounts}, err
	})
	return found.Accounts, err
}

// List is Accounts for a caller that also needs the subdirectories.
func (c *Cache) List(dir objstore.Attr, list func() (Listing, error)) (Listing, error) {
	c.mu.Lock()
	known := c.listings[dir.Ino]
	c.mu.Unlock()
	if known.dir == dir {
		return known.Listing, nil
	}
	found, err := list()
	if err != nil {
		return Listing{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.listings[dir.Ino] = listing{found, dir}
	return found, nil
}

// lookup starts a load if one is due. If s has expired, loaded is closed when it is replaced.
func (c *Cache) lookup(domain objstore.Ino) (s state, loaded <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return s, nil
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
		return e.state, nil
	}
	return e.state, e.loading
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
	*e = entry{state: state{u, err != nil}, refresh: now.Add(refresh), expires: now.Add(expiry)}
}
