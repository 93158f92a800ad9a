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

	"pillarbox/internal/ops/accountkeys"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
)

// locationPrefix and a backup location's ID name the root directory's attribute with its locationRecord.
const locationPrefix = backupAttr + "."

type locationRecord struct {
	accountkeys.BackupLocation
	Bookmark ship.Bookmark `json:"bookmark"`
	Store    string        `json:"store,omitempty"` // the FSID of the last writer
	Place    string        `json:"place,omitempty"` // see placeOf
	Origin   origin        `json:"origin,omitzero"`
	Verified verification  `json:"verified,omitzero"`
	Locks    lockPass      `json:"locks,omitzero"`

	Retention backupRetention `json:"retention,omitzero"`
	ThinSince time.Time       `json:"thin_since,omitzero"`
	Erasing   erasing         `json:"erasing,omitzero"`
}

// locationBook maintains the record of one location during a backup. It implements ship.Bookmarks.
type locationBook struct {
	client *client.Client
	path   string
	place  string
	writer *accountkeys.BackupWriter

	id     string // set by Load
	record locationRecord
}

// admit checks that a location is the one that the store, or its other site, has written
// to before. It returns the FSID that the location belongs to.
func (l *locationBook) admit(ctx context.Context, location pool.Store, keys *seal.MasterKeys, req adminapi.BackupRequest) (owner string, _ error) {
	cm := l.client.Map()
	backups, err := ship.OpenBackups(ctx, location, keys)
	if errors.Is(err, objstore.NotFound) && !req.Adopt {
		known, err := locationRecords(ctx, l.client)
		if slices.ContainsFunc(known, func(r locationRecord) bool { return r.Path == l.path && r.Store == cm.FSID }) {
			err = fault.Foreign.Errorf("the earlier backups are no longer there; check that the right disk or bucket is attached, or add --adopt to start over")
			if old, unknown := oldVersions(ctx, location); unknown == nil && old.Hidden {
				err = fmt.Errorf("%w; %s", err, versionsAdvice(old))
			}
		}
		return cm.FSID, err
	}
	if err != nil {
		return cm.FSID, nil //nolint:nilerr // the backup meets the cause again, after it has checked the owner
	}
	mark := backups.Mark()
	if _, err := l.Load(ctx, mark.ID); err != nil {
		return "", err
	}
	if l.record.isOwn(cm, mark) {
		return mark.FSID, nil
	}
	if l.record.Store == "" {
		if related, err := descendsFrom(ctx, l.client, backups); !related {
			return cm.FSID, err // the backup then refuses the location's owner
		}
	}
	if req.Adopt {
		if err := l.checkAdoption(ctx, backups, req.AcceptLoss); err != nil {
			return "", err
		}
		l.record.Retention, l.record.ThinSince = backupRetention{}, time.Time{} // the original may have extended it since
		return mark.FSID, l.Save(ctx, mark.ID, mark.Bookmark)
	}
	return "", fmt.Errorf("the location belongs to another store, of which this one is a copy; if that store is gone, add --adopt to continue its backups: %w", objstore.NotPermitted)
}

func (l *locationBook) Load(ctx context.Context, id string) (ship.Bookmark, error) {
	l.id, l.record = id, locationRecord{}
	err := readRootAttr(ctx, l.client, locationPrefix+id, &l.record)
	return l.record.Bookmark, err
}

func (l *locationBook) Save(ctx context.Context, id string, b ship.Bookmark) error {
	l.record.Bookmark, l.record.Path, l.record.Place, l.record.Newest = b, l.path, l.place, time.Now()
	l.record.Origin = originOf(l.client.Map())
	l.record.Store, l.record.Writer = l.client.Map().FSID, cmp.Or(l.writer, l.record.Writer)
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

// noteUpkeep records how far the location is verified and locked, even if the job was cancelled.
func (l *locationBook) noteUpkeep(ctx context.Context, verified verification, locks lockPass) error {
	if ctx.Err() != nil {
		var cancel func()
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), cancelledRecordTimeout)
		defer cancel()
	}
	if _, err := l.Load(ctx, l.id); err != nil {
		return err
	}
	l.record.Verified, l.record.Locks = verified, locks
	return writeRootAttr(ctx, l.client, locationPrefix+l.id, l.record)
}

// shippedPath and a pool's name are the Path of shipped data.
const shippedPath = "the shipped data of pool "

// ShippedPool returns the pool that a cluster's log shipper has recorded, or "".
func ShippedPool(ctx context.Context, c *client.Client) (string, error) {
	var r locationRecord
	err := readRootAttr(ctx, c, locationPrefix+"shipped", &r)
	return strings.TrimPrefix(r.Path, shippedPath), err
}

// Location describes the keys that the shipped data needs. Unless ok, they are not known yet.
func (s *Shipping) Location() (l accountkeys.BackupLocation, ok bool) {
	shipper := s.Shipper()
	if shipper == nil || shipper.WrappedBy() == (seal.MasterID{}) {
		return accountkeys.BackupLocation{Shipped: true}, false
	}
	return accountkeys.BackupLocation{Path: shippedPath + s.Pool.Name, Key: shipper.WrappedBy().String(), Oldest: shipper.Oldest(), Shipped: true}, true
}

// RecordShipped makes BackupLocations list the Location of a cluster's log shipper.
func RecordShipped(ctx context.Context, c *client.Client, l accountkeys.BackupLocation) error {
	return writeRootAttr(ctx, c, locationPrefix+"shipped", locationRecord{BackupLocation: l})
}

func locationRecords(ctx context.Context, c *client.Client) (list []locationRecord, _ error) {
	names, err := c.ListXattr(ctx, objstore.VolumeRoot(objstore.RootVolume))
	for _, name := range names {
		if err == nil && strings.HasPrefix(name, locationPrefix) {
			list = append(list, locationRecord{})
			err = readRootAttr(ctx, c, name, &list[len(list)-1])
		}
	}
	return list, err
}

// BackupLocations returns what the store knows of the locations that it was backed up to.
func BackupLocations(ctx context.Context, c *client.Client) (list []accountkeys.BackupLocation, _ error) {
	records, err := locationRecords(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		if !r.Shipped || c.Map().HasFlag(objstore.FlagShipped) {
			list = append(list, r.BackupLocation)
		}
	}
	if c.Map().HasFlag(objstore.FlagShipped) && !slices.ContainsFunc(records, func(r locationRecord) bool { return r.Shipped }) {
		list = append(list, accountkeys.BackupLocation{Shipped: true})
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
