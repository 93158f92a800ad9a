// Package erase removes accounts from a store and its trash, and records that in the backup locations.
// Restores obey the record at once. The backup job deletes the accounts there after grace.Period.
//
// A survey finds each account that has had the path, by its identity. A Plan groups them by owner, and
// adds what Dovecot and migrations keep outside them. Run deletes exactly that list. A Report is a new survey.
package erase

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// Target is an account or a domain on a mount. It need not exist.
type Target struct {
	*trash.Mount
	KeyFile  string // for the backups; "" selects the one that has written them
	Dovecot  *doveadm.Server
	Progress func(activity string, done, total int64)
	Waiting  func(account string) // a restore has the account's lock
	// IsOriginal returns the admin's answer to the doubt that the cluster is a clone.
	IsOriginal func(doubt string) (bool, error)
}

func (t Target) process() adminapi.Target { return adminapi.Mount(t.Root()) }

// storePath returns the path from the root of the store.
func (t Target) storePath() string { return strings.TrimPrefix(t.Path, t.Root()) }

func (t Target) records(ctx context.Context) (ship.Erasures, error) {
	return adminapi.Unpack(adminapi.Erasures.Call(ctx, t.process(), adminapi.None{}))
}

// maxRecords leaves room in the list of the root's attributes for the records of one more command.
const maxRecords = 100_000

// recordsWithRoom is records for a command that adds some.
func (t Target) recordsWithRoom(ctx context.Context) (ship.Erasures, error) {
	records, err := t.records(ctx)
	if len(records) >= maxRecords {
		return nil, fmt.Errorf("the store has reached its limit of %d erasures: %w", maxRecords, objstore.TooBig)
	}
	return records, err
}

// record writes to the store, and then to each location that the store may change.
func (t Target) record(ctx context.Context, locations []*location, records ship.Erasures) error {
	own, err := t.records(ctx)
	if err != nil {
		return err
	}
	for _, e := range records.Updates(own) {
		if _, err := adminapi.SaveErasure.Call(ctx, t.process(), e); err != nil {
			return fmt.Errorf("record the erasure in the store: %w", err)
		}
	}
	for _, l := range locations {
		if !l.isWritable() {
			continue
		}
		if l.records, err = l.backups.AddErasures(ctx, records); err != nil {
			return fmt.Errorf("record the erasure in %s: %w", l.Path, err)
		}
	}
	return nil
}

// NoteDestroyedKey calls destroy, and then makes restores leave the account out unless they name it.
// A location about which the store is in doubt gets the record with the next backup.
func (t Target) NoteDestroyedKey(ctx context.Context, destroy func() error) error {
	s := newSurvey(t, nil)
	_, err := t.recordsWithRoom(ctx)
	if err == nil {
		err = s.run(ctx) // afterwards, a removed account is gone
	}
	var locations []*location
	if err == nil {
		locations, err = t.openLocations(ctx)
	}
	if err != nil {
		return fmt.Errorf("no key was destroyed, because the command cannot record the account for later restores: %w", err)
	}
	if err := destroy(); err != nil {
		return err
	}
	var lives []*life
	for _, o := range s.owners() {
		if o.root.inside {
			lives = append(lives, o.lives...)
		}
	}
	if err := t.record(ctx, locations, ship.NewErasures(t.storePath(), s.identitiesOf(lives), true)); err != nil {
		return fmt.Errorf("the key is destroyed, but a restore may bring the account back; repeat the command: %w", err)
	}
	return nil
}

// Cancellation is the result of Cancel.
type Cancellation struct {
	Cancelled []string  `json:"cancelled"`
	Unchanged []string  `json:"unchanged,omitempty"` // each location that keeps the erasure, and why
	Requested time.Time `json:"-"`
}

// Cancel lets restores return the accounts of the path, or those of the record with an ID.
func (t Target) Cancel(ctx context.Context, id string) (c Cancellation, err error) {
	records, err := t.records(ctx)
	if err != nil {
		return c, err
	}
	locations, err := t.openLocations(ctx)
	if err := errors.Join(err, requireLatest(locations)); err != nil {
		return c, err
	}
	if err := t.settleDoubts(locations); err != nil {
		return c, err
	}
	selected := func(e ship.Erasure) bool { return e.InForce() && (e.ID == id || id == "" && e.IsOf(t.storePath())) }
	done := map[string]bool{} // an address can be erased again years later
	for _, l := range locations {
		records = records.With(l.records)
		for _, e := range l.records {
			done[e.ID] = done[e.ID] || l.latest && !e.Done.IsZero()
		}
	}
	advice := t.erasedAbove(records, "give the path that was erased, or an ID from 'pillarbox audit ls'")
	if records = records.Where(selected); len(records) == 0 {
		return c, fmt.Errorf("no such erasure is in force; %s: %w", advice, objstore.NotFound)
	}
	if records = records.Where(func(e ship.Erasure) bool { return !done[e.ID] }); len(records) == 0 {
		return c, errors.New("the erasure cannot be cancelled, because the backups no longer have the mail")
	}
	defer func() { t.Source.Record(ctx, err, audit.EraseCancel, records[0].ID) }()
	for i := range records {
		records[i].Cancelled, c.Cancelled = time.Now().UTC(), append(c.Cancelled, records[i].ID)
	}
	for _, l := range locations {
		if l.isWritable() {
			if err := l.backups.CancelErasures(ctx, records); err != nil && (l.latest || !errors.Is(err, objstore.NotPermitted)) {
				return c, fmt.Errorf("cancel the erasure in %s: %w", l.Path, err)
			}
		} else if slices.ContainsFunc(l.records, selected) {
			c.Unchanged = append(c.Unchanged, fmt.Sprintf("%s: %v", l.Path, l.backups.Refusal))
		}
	}
	c.Requested = records[0].Time
	return c, t.saveCancelled(ctx, records)
}

func (t Target) saveCancelled(ctx context.Context, records ship.Erasures) error {
	for _, e := range records {
		if _, err := adminapi.SaveErasure.Call(ctx, t.process(), e); err != nil {
			return fmt.Errorf("cancel the erasure in the store: %w", err)
		}
	}
	return nil
}

// erasedAbove returns advice that names the erased directory above the path, or else other.
func (t Target) erasedAbove(records ship.Erasures, other string) string {
	for dir := path.Dir(t.storePath()); len(dir) > 1; dir = path.Dir(dir) {
		if slices.ContainsFunc(records, func(e ship.Erasure) bool { return e.InForce() && e.IsOf(dir) }) {
			return fmt.Sprintf("it was erased with %q, so give that path", t.Root()+dir)
		}
	}
	return other
}

// identities is a set.
type identities map[objstore.Identity]bool

func (set identities) add(list ...objstore.Identity) {
	for _, id := range list {
		set[id] = true
	}
}

func (set identities) hasAny(list []objstore.Identity) bool {
	return slices.ContainsFunc(list, func(id objstore.Identity) bool { return set[id] })
}

// decisions returns the directories that some records erase, and those that they keep.
func decisions(records ship.Erasures) (erased, kept identities) {
	erased, kept = identities{}, identities{}
	for _, e := range records {
		erased.add(e.Dirs...)
		kept.add(e.Kept...)
	}
	return erased, kept
}
