package shipping

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/simsync"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
)

// About is what a rebuild needs besides the volumes. The manifest contains it.
type About struct {
	FSID        string        `json:"fsid"`
	VolumeDepth int           `json:"volume_depth"`
	Created     time.Time     `json:"created"`
	Pool        string        `json:"pool"`
	Session     uint64        `json:"session"`
	Map         *objstore.Map `json:"map"`
	S3          []mon.S3User  `json:"s3"`
	Layout      *Layout       `json:"layout,omitempty"` // nil in the copies of earlier releases

	Backups mon.BackupPolicy `json:"backups,omitzero"`
}

// AboutCache encodes About for the manifest. The shipper asks every few seconds,
// so the S3 users are read only after a change.
type AboutCache struct {
	Describe func(context.Context) (About, error) // everything but the S3 users
	Users    mon.S3Client

	// AllowStale returns the previous result after an error, so that a cluster
	// is still shipped while its monitors are unreachable.
	AllowStale bool

	mu      simsync.Mutex
	version string // of users
	users   []mon.S3User
	backups mon.BackupPolicy
	rest    []byte // the description without users
	encoded json.RawMessage
}

// Encode returns the current About as JSON.
func (c *AboutCache) Encode(ctx context.Context) (json.RawMessage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.refresh(ctx); err != nil && (!c.AllowStale || c.encoded == nil) {
		return nil, err
	}
	return c.encoded, nil
}

func (c *AboutCache) refresh(ctx context.Context) error {
	about, err := c.Describe(ctx)
	if err != nil {
		return err
	}
	if b := c.Users.Backups(ctx); b.Unknown == "" || b.MaxAgeSeconds > 0 { // older monitors have no policy
		c.backups = b.BackupPolicy
	}
	about.Backups = c.backups
	rest, err := json.Marshal(about)
	if err != nil {
		return err
	}
	// The version is read first, so a change during the listing causes another one.
	version, err := c.Users.Version(ctx)
	if err != nil || version == c.version && bytes.Equal(rest, c.rest) {
		return err
	}
	if about.S3 = c.users; version != c.version {
		if about.S3, err = c.Users.Keys(ctx); err != nil {
			return err
		}
	}
	encoded, err := json.Marshal(about)
	if err == nil {
		c.version, c.users, c.rest, c.encoded = version, about.S3, rest, encoded
	}
	return err
}

// Find reads the manifest in a pool.
func Find(ctx context.Context, store pool.Store, keyFile string) (*ship.Found, *About, error) {
	keys, err := seal.ReadKeys(keyFile)
	if err != nil {
		return nil, nil, err
	}
	found, err := ship.Find(ctx, store, keys)
	if err != nil {
		return nil, nil, err
	}
	about, err := parseAbout(found.Manifest.About)
	return found, about, err
}

func parseAbout(b json.RawMessage) (*About, error) {
	about := &About{}
	if err := json.Unmarshal(b, about); err != nil || about.Map == nil {
		return nil, fmt.Errorf("cannot identify the store from the shipped data: %w", errors.Join(objstore.Corrupt, err))
	}
	return about, about.Map.Validate()
}
