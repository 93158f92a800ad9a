package shipping

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/core/simsync"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
)

// About is what a rebuild needs besides the volumes. The manifest contains it.
type About struct {
	FSID        string          `json:"fsid"`
	VolumeDepth int             `json:"volume_depth"`
	Created     time.Time       `json:"created"`
	Pool        string          `json:"pool"`
	Session     uint64          `json:"session"`
	Map         *objstore.Map   `json:"map"`
	S3          []monapi.S3User `json:"s3"`
	Layout      *Layout         `json:"layout,omitempty"` // nil in the copies of earlier releases

	Backups monapi.BackupPolicy `json:"backups,omitzero"`
	// BackedUp makes the health of a restored store expect backups, even without a policy.
	BackedUp bool `json:"backed_up,omitempty"`

	// Alerts has the destinations and their secrets. Like S3, it must not be printed.
	Alerts json.RawMessage `json:"alerts,omitempty"`

	Access monapi.AccessTokens `json:"access,omitzero"`
}

// AboutCache encodes About for the manifest. The shipper asks every few seconds,
// so the S3 users are read only after a change.
type AboutCache struct {
	Describe func(context.Context) (About, error) // everything but the S3 users
	Users    monapi.Sender

	// AllowStale returns the previous result after an error, so that a cluster
	// is still shipped while its monitors are unreachable.
	AllowStale bool

	mu      simsync.Mutex
	version string // of users
	users   []monapi.S3User
	backups monapi.BackupStatus
	alerts  json.RawMessage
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
	if b := c.Users.Backups(ctx); b.Unknown == "" || b.MaxAgeSeconds > 0 { // else the monitors have not responded
		c.backups = *b
	}
	about.Backups, about.BackedUp = c.backups.BackupPolicy, c.backups.DefaultMaxAgeSeconds > 0
	about.Alerts = c.readAlerts(ctx)
	if about.Access, err = c.Users.AccessTokens(ctx); err != nil {
		return err
	}
	rest, err := json.Marshal(about)
	if err != nil {
		return err
	}
	// The version is read first, so a change during the listing causes another one.
	version, err := monapi.S3Version.Call(ctx, c.Users, monapi.None{})
	if err != nil || version == c.version && bytes.Equal(rest, c.rest) {
		return err
	}
	if about.S3 = c.users; version != c.version {
		if about.S3, err = c.Users.S3Keys(ctx); err != nil {
			return err
		}
	}
	encoded, err := json.Marshal(about)
	if err == nil {
		c.version, c.users, c.rest, c.encoded = version, about.S3, rest, encoded
	}
	return err
}

// readAlerts returns the previous result if the monitors are away, or of release 0.7.
func (c *AboutCache) readAlerts(ctx context.Context) json.RawMessage {
	switch kept, err := monapi.AlertsKept.Call(ctx, c.Users, monapi.None{}); {
	case err != nil:
	case kept.Origin == monapi.AlertsDormant: // they are another store's
		c.alerts = nil
	default:
		c.alerts = kept.Settings
	}
	return c.alerts
}

// damaged implements ship.Options.Damaged with the status that Encode has read.
func (c *AboutCache) damaged(ctx context.Context, replaced bool) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if replaced && c.backups.ShippedDamage != "" {
		ctx, cancel := context.WithTimeout(ctx, lagReportTime)
		defer cancel()
		if err := monapi.ShipVerified.Send(ctx, c.Users, monapi.ShippedDamage{}); err != nil {
			return false, err
		}
		c.backups.ShippedDamage, c.backups.ShippedRepair = "", false
	}
	return c.backups.ShippedRepair, nil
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
	about, err := ParseAbout(found.Manifest.About)
	return found, about, err
}

// ParseAbout decodes the description in a manifest.
func ParseAbout(b json.RawMessage) (*About, error) {
	about := &About{}
	if err := json.Unmarshal(b, about); err != nil || about.Map == nil {
		return nil, fmt.Errorf("cannot identify the store from the shipped data: %w", errors.Join(objstore.Corrupt, err))
	}
	return about, about.Map.Validate()
}

// AboutBackup decodes the description in a backup.
func AboutBackup(b *ship.Backup) (*About, error) {
	about, err := ParseAbout(b.About)
	if err == nil {
		about.BackedUp = true // a first backup does not say so
	}
	return about, err
}

// Layout holds the settings of a cluster that About.Map, the map of a single-node
// store, cannot express. It is empty for a single-node store.
type Layout struct {
	OSDs        int             `json:"osds,omitempty"`
	Pools       []PoolLayout    `json:"pools,omitempty"`
	Flags       []string        `json:"flags,omitempty"`
	Ratios      objstore.Ratios `json:"ratios,omitzero"`
	BalancerOff bool            `json:"balancer_off,omitempty"`
}

// PoolLayout describes how a cluster stored a pool on its OSDs.
type PoolLayout struct {
	Name    string               `json:"name"`
	Size    int                  `json:"size"`
	MinSize int                  `json:"min_size"`
	PGs     int                  `json:"pgs"`
	Coding  *objstore.Coding     `json:"coding,omitempty"`
	Class   objstore.DeviceClass `json:"class,omitempty"`
}

// LayoutOf returns the layout of a cluster.
func LayoutOf(cm *objstore.Map) *Layout {
	l := &Layout{OSDs: len(cm.OSDs), Flags: cm.Flags, Ratios: cm.Ratios, BalancerOff: cm.Balancer.Off}
	for _, p := range cm.Pools {
		if p.Outside == nil {
			l.Pools = append(l.Pools, PoolLayout{Name: p.Name, Size: p.Size, MinSize: p.MinSize, PGs: p.PGs, Coding: p.Coding, Class: p.Class})
		}
	}
	return l
}

// LatestAbout reads the description in the newest backup or the shipped data of a location. It changes nothing.
func LatestAbout(ctx context.Context, location, keyFile string) (about *About, err error) {
	defer func() {
		if err != nil {
			err = fault.Opening(fmt.Errorf("%s: %w", location, err))
		}
	}()
	store, _, err := OpenLocation(ctx, location)
	if err != nil {
		return nil, err
	}
	backups, err := OpenBackups(ctx, store, keyFile)
	if errors.Is(err, objstore.NotFound) {
		_, about, err = Find(ctx, store, keyFile)
		return about, ExplainVersions(ctx, store, err)
	}
	var b *ship.Backup
	if err == nil {
		b, err = backups.At(ctx, time.Time{})
	}
	if err != nil {
		return nil, ExplainVersions(ctx, store, err)
	}
	return AboutBackup(b)
}
