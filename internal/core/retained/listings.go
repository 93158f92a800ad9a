package retained

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
)

// minEntries is the smallest page that is worth an offer.
const minEntries = 8

// Page is a request for up to Limit entries after a cookie.
type Page struct {
	Dir   objstore.Ino
	After uint64
	Limit int
	Attrs bool
}

func (p Page) key() key { return key{listingKind, objstore.ChunkID{Ino: p.Dir}} }

// PageOffer is the client's side of one request for a page.
type PageOffer struct {
	Blocks []Block // for the request

	cache   *Cache
	page    Page
	entries [][]objstore.DirEntry // of each block
}

// OfferPage describes the retained entries of a page. A nil Cache offers and retains nothing.
func (c *Cache) OfferPage(p Page) PageOffer {
	o := PageOffer{cache: c, page: p}
	if c == nil {
		return o
	}
	entries := c.loadPage(p)
	if len(entries) < minEntries {
		return o
	}
	// About the square root, which balances the digests against the cost of one changed block.
	blockSize := 1 << (bits.Len(uint(len(entries))) / 2)
	d := digester{attrs: p.Attrs}
	for block := range slices.Chunk(entries, blockSize) {
		o.entries = append(o.entries, block)
		o.Blocks = append(o.Blocks, Block{Last: block[len(block)-1].Cookie, Digest: d.sum(block)})
	}
	return o
}

// Complete returns the leader's page, given the results of OmitBlocks, and retains a copy.
// A leader that ignores offers leaves omitted empty. An error means that the response is malformed.
func (o PageOffer) Complete(rest []objstore.DirEntry, omitted []bool) ([]objstore.DirEntry, error) {
	if len(omitted) != 0 && len(omitted) != len(o.Blocks) {
		return nil, fmt.Errorf("results for %d of %d blocks", len(omitted), len(o.Blocks))
	}
	list := o.merge(rest, omitted)
	if err := o.page.check(list); err != nil {
		return nil, err
	}
	if o.cache == nil || len(o.Blocks) == 0 && len(list) < minEntries {
		return list, nil
	}
	o.cache.storePage(o.page, list)
	for i, e := range list {
		list[i].Attr = nil // a retained entry may have attributes that the digest did not cover
		if o.page.Attrs && e.Attr != nil {
			list[i].Attr = new(*e.Attr) // callers change them
		}
	}
	return list, nil
}

// merge puts the omitted blocks back. A received entry inside such a block ends up out of order.
func (o PageOffer) merge(rest []objstore.DirEntry, omitted []bool) []objstore.DirEntry {
	if !slices.Contains(omitted, true) {
		return rest
	}
	rare.Hit(rare.ListingRetained)
	var parts [][]objstore.DirEntry
	for i, b := range o.Blocks {
		if omitted[i] {
			parts = append(parts, o.entries[i])
		}
		n := countUpTo(rest, b.Last)
		parts, rest = append(parts, rest[:n]), rest[n:]
	}
	return slices.Concat(append(parts, rest)...)
}

func (p Page) check(list []objstore.DirEntry) error {
	if len(list) > p.Limit {
		return fmt.Errorf("%d entries for a limit of %d", len(list), p.Limit)
	}
	previous := p.After
	for _, e := range list {
		if e.Cookie <= previous {
			return errors.New("entries out of order")
		}
		previous = e.Cookie
	}
	return nil
}

func (c *Cache) loadPage(p Page) []objstore.DirEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	it := c.find(p.key())
	if it == nil {
		return nil
	}
	following := it.entries[countUpTo(it.entries, p.After):]
	return slices.Clone(following[:min(p.Limit, len(following))])
}

// storePage replaces the entries in the range that a page covers. It keeps the list's attributes.
func (c *Cache) storePage(p Page, list []objstore.DirEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.update(p.key(), func(it *item) int {
		from, to := countUpTo(it.entries, p.After), len(it.entries)
		if len(list) == p.Limit { // more may follow
			to = countUpTo(it.entries, list[len(list)-1].Cookie)
		}
		before := entryCost*cap(it.entries) + referencedBytes(it.entries[from:to])
		it.entries = slices.Replace(it.entries, from, to, list...)
		return entryCost*cap(it.entries) + referencedBytes(list) - before
	})
}

func referencedBytes(list []objstore.DirEntry) (n int) {
	for _, e := range list {
		n += len(e.Name)
		if e.Attr != nil {
			n += attrCost
		}
	}
	return n
}
