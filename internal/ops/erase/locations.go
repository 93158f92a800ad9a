package erase

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/internal/ops/accountkeys"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore/ship"
)

// location is a place that the store was backed up or shipped to.
type location struct {
	accountkeys.BackupLocation
	latest bool // it has the newest backup

	backups *shipping.Guarded // nil for shipped data, and if it cannot be opened
	records ship.Erasures
	err     error // why this host cannot open or search it
}

func (l *location) isWritable() bool {
	return l.backups != nil && l.backups.Refusal == nil && l.backups.Doubt == ""
}

// isForeign reports whether the store is a copy of the one that writes to the location.
func (l *location) isForeign() bool { return l.backups != nil && l.backups.Refusal != nil }

func (t Target) openLocations(ctx context.Context) (list []*location, _ error) {
	known, err := adminapi.Unpack(adminapi.BackupLocations.Call(ctx, t.process(), adminapi.None{}))
	if err != nil {
		return nil, fmt.Errorf("list the backup locations: %w", err)
	}
	slices.SortStableFunc(known, func(a, b accountkeys.BackupLocation) int { return b.Newest.Compare(a.Newest) })
	for _, k := range known {
		if slices.ContainsFunc(list, func(l *location) bool { return l.Path == k.Path }) { // it was emptied, and used again
			continue
		}
		l := &location{BackupLocation: k}
		if !k.Shipped {
			l.latest = !slices.ContainsFunc(list, func(l *location) bool { return l.latest })
			l.err = l.open(ctx, t)
		}
		list = append(list, l)
	}
	return list, nil
}

func (l *location) open(ctx context.Context, t Target) error {
	keyFile := t.KeyFile
	if l.Writer != nil {
		keyFile = cmp.Or(keyFile, l.Writer.KeyFile)
	}
	if keyFile == "" {
		return errors.New("its key file is unknown")
	}
	backups, err := shipping.WriterAt(t.process()).Open(ctx, l.Path, keyFile)
	if err != nil {
		return err
	}
	if l.records, err = backups.Erasures(ctx); err == nil {
		l.backups = backups
	}
	return err
}

// requireLatest fails unless the location that restores use by default is open.
func requireLatest(locations []*location) error {
	for _, l := range locations {
		if l.latest && l.err != nil {
			return fmt.Errorf("nothing has changed, because the backups in %s cannot be opened: %w; run the command on the server that writes them, or give --key-file", l.Path, l.err)
		}
	}
	return nil
}

// settleDoubts asks the admin about each location of which the store cannot know whether it is the writer.
func (t Target) settleDoubts(locations []*location) error {
	for _, l := range locations {
		if l.backups == nil || l.backups.Doubt == "" {
			continue
		}
		isOriginal, err := t.IsOriginal(fmt.Sprintf("this cluster may be a clone of the one that writes the backups in %q, because %s", l.Path, l.backups.Doubt))
		if err != nil {
			return err
		}
		l.backups.Settle(isOriginal)
	}
	return nil
}
