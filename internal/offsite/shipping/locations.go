package shipping

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/accountkeys"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
)

// locationPrefix and a backup location's ID name the root directory's attribute with its locationRecord.
const locationPrefix = backupAttr + "."

type locationRecord struct {
	accountkeys.BackupLocation
	Bookmark ship.Bookmark `json:"bookmark"`
}

// locationBook maintains the record of one location during a backup. It implements ship.Bookmarks.
type locationBook struct {
	client *client.Client
	path   string

	id     string // set by Load
	record locationRecord
}

func (l *locationBook) Load(ctx context.Context, id string) (ship.Bookmark, error) {
	l.id, l.record = id, locationRecord{}
	err := readRootAttr(ctx, l.client, locationPrefix+id, &l.record)
	return l.record.Bookmark, err
}

func (l *locationBook) Save(ctx context.Context, id string, b ship.Bookmark) error {
	l.record.Bookmark, l.record.Path, l.record.Newest = b, l.path, time.Now()
	return writeRootAttr(ctx, l.client, locationPrefix+id, l.record)
}

// noteOldest records how far back the location reaches after a backup.
func (l *locationBook) noteOldest(ctx context.Context, backups *ship.Backups, key string) error {
	times, err := backups.Times(ctx)
	if err != nil || len(times) == 0 {
		return err
	}
	oldest, err := backups.Get(ctx, times[0])
	if err != nil {
		return err
	}
	if _, err := l.Load(ctx, l.id); err != nil { // the location is unlocked, so another backup may have begun
		return err
	}
	l.record.Oldest, l.record.Key = cmp.Or(oldest.Began, oldest.Time), key
	return l.Save(ctx, l.id, l.record.Bookmark)
}

// Location describes the keys that the shipped data needs, once that is known.
func (s *Shipping) Location() (l accountkeys.BackupLocation, ok bool) {
	shipper := s.Shipper()
	if shipper == nil || shipper.WrappedBy() == (seal.MasterID{}) {
		return l, false
	}
	return accountkeys.BackupLocation{Path: "the shipped data of pool " + s.Pool.Name, Key: shipper.WrappedBy().String(), Oldest: shipper.Oldest(), Shipped: true}, true
}

// RecordShipped makes BackupLocations list the Location of a cluster's log shipper.
func RecordShipped(ctx context.Context, c *client.Client, l accountkeys.BackupLocation) error {
	return writeRootAttr(ctx, c, locationPrefix+"shipped", locationRecord{BackupLocation: l})
}

// BackupLocations returns what the store knows of the locations that it was backed up to.
func BackupLocations(ctx context.Context, c *client.Client) (list []accountkeys.BackupLocation, _ error) {
	names, err := c.ListXattr(ctx, objstore.VolumeRoot(objstore.RootVolume))
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if strings.HasPrefix(name, locationPrefix) {
			var r locationRecord
			if err := readRootAttr(ctx, c, name, &r); err != nil {
				return nil, err
			}
			if !r.Shipped || c.Map().HasFlag(objstore.FlagShipped) {
				list = append(list, r.BackupLocation)
			}
		}
	}
	last, err := LastBackup(ctx, c)
	if last != nil && !slices.ContainsFunc(list, func(l accountkeys.BackupLocation) bool { return !l.Shipped }) {
		list = append(list, accountkeys.BackupLocation{Path: "a location that an older release has written", Newest: last.Time})
	}
	return list, err
}

// readRootAttr leaves the record unchanged if the attribute is absent.
func readRootAttr[T backupRecord | locationRecord](ctx context.Context, c *client.Client, name string, record *T) error {
	value, err := c.GetXattr(ctx, objstore.VolumeRoot(objstore.RootVolume), name)
	if err == nil {
		err = json.Unmarshal(value, record)
	}
	if err != nil && !errors.Is(err, objstore.NoAttr) {
		return fmt.Errorf("read the store's record of its backups: %w", err)
	}
	return nil
}

func writeRootAttr[T backupRecord | locationRecord](ctx context.Context, c *client.Client, name string, record T) error {
	value, err := json.Marshal(record)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_, err = c.Apply(ctx, objstore.SetXattr{Ino: objstore.VolumeRoot(objstore.RootVolume), Name: name, Value: value}, objstore.Committed)
	return err
}
