package shipping

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"pillarbox/internal/core/grace"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// erasurePrefix and an ID name the root directory's attribute with a ship.Erasure.
const erasurePrefix = "pillarbox.erasure."

var rootDir = objstore.VolumeRoot(objstore.RootVolume)

// Erasures returns a store's records.
func Erasures(ctx context.Context, c *client.Client) (ship.Erasures, error) {
	names, err := c.ListXattr(ctx, rootDir)
	if err != nil {
		return nil, fmt.Errorf("list the store's erasures: %w", err)
	}
	return parseErasures(names, func(name string) ([]byte, error) { return c.GetXattr(ctx, rootDir, name) })
}

// ErasuresIn is Erasures for a copy of the root volume.
func ErasuresIn(root volume.View) (ship.Erasures, error) {
	names, err := volume.ListXattr(root, rootDir)
	if err != nil {
		return nil, err
	}
	return parseErasures(names, func(name string) ([]byte, error) { return volume.GetXattr(root, rootDir, name) })
}

func parseErasures(attributes []string, get func(string) ([]byte, error)) (list ship.Erasures, _ error) {
	for _, name := range attributes {
		if !strings.HasPrefix(name, erasurePrefix) {
			continue
		}
		value, err := get(name)
		if err != nil {
			return nil, fmt.Errorf("read the store's erasures: %w", err)
		}
		e, err := ship.ParseErasure(value)
		if err != nil {
			return nil, err
		}
		list = append(list, e)
	}
	return list, nil
}

// SaveErasure adds a record to a store, or replaces it. It first tells the monitors, so that no erasure goes without an alert.
func SaveErasure(ctx context.Context, c *client.Client, mons monapi.Sender, e ship.Erasure) error {
	if e.IsPending() {
		ctx, cancel := context.WithTimeout(ctx, recordTimeout)
		defer cancel()
		if err := monapi.ErasureAnnounce.Send(ctx, mons, monapi.ErasureID{ID: e.ID}); err != nil {
			return fmt.Errorf("request the alert from the monitors, which must be running and upgraded: %w", err)
		}
	}
	e.Received, e.Done = time.Time{}, time.Time{}
	value, err := json.Marshal(e)
	if err == nil {
		_, err = c.Apply(ctx, objstore.SetXattr{Ino: rootDir, Name: erasurePrefix + e.ID, Value: value}, objstore.Committed)
	}
	return err
}

// erase gives the store and the location each other's records, and completes those that are due.
func (s BackupStore) erase(ctx context.Context, book *locationBook, backups *ship.Backups, req adminapi.BackupRequest, report *adminapi.BackupReport) error {
	own, err := Erasures(ctx, s.Client)
	if err != nil {
		return err
	}
	all, err := backups.AddErasures(ctx, own)
	if err != nil {
		return err
	}
	for _, e := range all.Updates(own) {
		err = errors.Join(err, SaveErasure(ctx, s.Client, s.About.Users, e))
	}
	waiting := all.Where(ship.Erasure.IsPending)
	pending := waiting
	if len(waiting) > 0 && err == nil {
		if pending, err = backups.CompleteErasures(ctx, req.EraseNow, s.Dir); err != nil && pending == nil {
			pending = waiting
		}
	}
	report.Erased, report.PendingErasures = len(waiting)-len(pending), len(pending)
	if len(pending) == 0 && book.record.Erasing.IsZero() {
		return err
	}
	if _, failed := book.Load(ctx, book.id); failed != nil {
		return errors.Join(err, failed)
	}
	book.record.Erasing = nextErasure(pending)
	return errors.Join(err, book.Save(ctx, book.id, book.record.Bookmark))
}

// erasing describes the pending erasures of a location for health.
type erasing struct {
	Received time.Time `json:"received"` // of the oldest
	Count    int       `json:"count"`
}

// IsZero reports whether none is pending.
func (e erasing) IsZero() bool { return e.Count == 0 }

func nextErasure(pending ship.Erasures) (next erasing) {
	for i, e := range pending {
		if i == 0 || e.Received.Before(next.Received) {
			next = erasing{e.Received, len(pending)}
		}
	}
	return next
}

// pendingErasures describes the erasures that a location has yet to complete, or returns nil. They include
// those of the store that are newer than the location's last backup.
func (r locationRecord) pendingErasures(own ship.Erasures) *objstore.Shortening {
	next, pending := r.Erasing, own.Where(ship.Erasure.IsPending)
	for _, e := range pending {
		if !e.Time.After(r.Newest) {
			continue
		}
		if next.IsZero() || e.Time.Before(next.Received) {
			next.Received = e.Time
		}
		next.Count++
	}
	if next.IsZero() || len(pending) == 0 { // all were cancelled
		return nil
	}
	left := max(0, time.Until(next.Received.Add(grace.Period)))
	return &objstore.Shortening{Kind: objstore.RetentionErasure, Name: r.Path, From: int64(next.Count), LeftSeconds: int64(left.Seconds())}
}

// KeepsDeleted implements pool.Retainer.
func (g *Guarded) KeepsDeleted(ctx context.Context, deletedBy time.Time) (string, error) {
	return g.location.keepsDeleted(ctx, deletedBy)
}

// Present returns the name of a location without the time of VersionsAt.
func Present(location string) string {
	path, _ := splitVersionsAt(location)
	return path
}
