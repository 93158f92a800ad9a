package main

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"

	"pillarbox/mon"
)

// aboutCache encodes the store's description for the shipping manifest. The
// shipper asks every few seconds, so the S3 users are read only after a change.
type aboutCache struct {
	mu      sync.Mutex
	version string // of users
	users   []mon.S3User
	rest    []byte // the description without users
	encoded json.RawMessage
}

// encode adds the S3 users to about and returns it as JSON.
func (c *aboutCache) encode(ctx context.Context, mons mon.S3Client, about shipped) (json.RawMessage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	rest, err := json.Marshal(about)
	if err != nil {
		return nil, err
	}
	// The version is read first, so a change during the listing causes another one.
	version, err := mons.Version(ctx)
	if err != nil {
		return nil, err
	}
	if version == c.version && bytes.Equal(rest, c.rest) {
		return c.encoded, nil
	}
	if about.S3 = c.users; version != c.version {
		if about.S3, err = mons.Keys(ctx); err != nil {
			return nil, err
		}
	}
	encoded, err := json.Marshal(about)
	if err != nil {
		return nil, err
	}
	c.version, c.users, c.rest, c.encoded = version, about.S3, rest, encoded
	return encoded, nil
}
