package metacache

import (
	"fmt"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/test/harness"
)

// resolve looks up domain/account as Client.Lookup does, and counts the requests it would send.
func resolve(c *Cache, s *lease.Stream, account int) (requests int) {
	root := objstore.VolumeRoot(objstore.RootVolume)
	domain := objstore.MakeIno(objstore.RootVolume, uint64(2+account%50))
	home := objstore.VolumeRoot(objstore.RootVolume + 1 + objstore.VolumeID(account))
	step := func(dir objstore.Ino, name string, e objstore.DirEntry) {
		if _, _, ok := c.Lookup(dir, name); !ok {
			requests++
			c.StoreLookup(c.BeginRead(objstore.RootVolume), s, dir, name, e, false)
		}
	}
	step(root, fmt.Sprint("domain", account%50), objstore.DirEntry{Ino: domain, Attr: &objstore.Attr{Ino: domain}})
	step(domain, fmt.Sprint("user", account), objstore.DirEntry{Ino: home})
	if _, ok := c.Attr(home); !ok {
		requests++
		c.StoreAttr(c.BeginRead(home.Volume()), s, objstore.Attr{Ino: home})
	}
	return requests
}

func TestActiveAccountsStayCached(t *testing.T) {
	const limit, active, others = 4 << 20, 200, 40_000
	for name, disturb := range map[string]func(c *Cache, s *lease.Stream, i int){
		"a scan of all accounts": func(c *Cache, s *lease.Stream, i int) { resolve(c, s, active+i) },
		"one growing account":    func(c *Cache, s *lease.Stream, i int) { look(c, s, 1_000_000, i) },
		"unknown recipients": func(c *Cache, s *lease.Stream, i int) {
			c.StoreLookup(c.BeginRead(objstore.RootVolume), s, objstore.MakeIno(objstore.RootVolume, 2), mailName(i), objstore.DirEntry{}, true)
		},
	} {
		c, s := newCache(limit)
		for account := range active {
			resolve(c, s, account)
		}
		requests := 0
		for i := range others {
			disturb(c, s, i)
			requests += resolve(c, s, i%active)
			if c.size > limit {
				t.Fatalf("%s: the cache holds %d bytes", name, c.size)
			}
		}
		t.Logf("%s: %d requests for %d lookups of active accounts", name, requests, others)
		if requests > active/2 {
			t.Errorf("%s: active accounts were evicted", name)
		}
		var sum int64
		for _, vc := range c.volumes {
			sum += vc.size
		}
		if sum != c.size {
			t.Errorf("%s: the volumes hold %d bytes, the cache counts %d", name, sum, c.size)
		}
	}
}

// An evicted name is unknown, not absent, although its directory was listed whole.
func TestEvictedAccountIsNotAbsent(t *testing.T) {
	c, s := newCache(1 << 20)
	root := objstore.VolumeRoot(objstore.RootVolume)
	l := Listing{Last: true}
	for i := range 500 {
		home := objstore.VolumeRoot(objstore.RootVolume + 1 + objstore.VolumeID(i))
		l.Entries = append(l.Entries, objstore.DirEntry{Name: fmt.Sprint("listed", i), Ino: home, Cookie: uint64(10 + i)})
	}
	c.StoreListing(c.BeginRead(objstore.RootVolume), s, root, l)
	if _, absent, _ := c.Lookup(root, "nobody"); !absent {
		t.Fatal("the listing was not cached")
	}
	r := harness.Rand(t)
	for i := range 10_000 {
		resolve(c, s, 1000+i)
		name := l.Entries[r.IntN(len(l.Entries))].Name
		if _, absent, _ := c.Lookup(root, name); absent {
			t.Fatalf("after %d other accounts, %s is absent", i, name)
		}
	}
	if _, _, ok := c.Lookup(root, "listed0"); ok {
		t.Error("an unused account's name was never evicted")
	}
}
