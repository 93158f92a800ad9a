// Package bookmark lets a copy find out that its source has gone back in time.
//
// A store cannot see its own rollback. So each copy advances a bookmark, first in the store and
// then in itself. A store that lacks the copy's bookmark has lost changes, or is a clone.
package bookmark

import "math/rand/v2"

// Bookmark is a point in a store's history. Every history includes the zero value.
type Bookmark struct {
	Count int64  `json:"count"`
	Nonce uint32 `json:"nonce"` // differs between histories that have reached the same count
}

// Next returns a new bookmark that follows b.
func (b Bookmark) Next() Bookmark { return Bookmark{b.Count + 1, rand.Uint32()} }

// Includes reports whether a store with bookmark b continues the history of a copy. The store
// is ahead if the copy was interrupted between its two writes.
func (b Bookmark) Includes(copied Bookmark) bool { return b.Count > copied.Count || b == copied }
