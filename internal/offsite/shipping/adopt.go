package shipping

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/discard"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// checkAdoption refuses a location whose newest backup may have mail that the store lacks,
// because the store's backups would make it expire. It follows Load.
func (l *locationBook) checkAdoption(ctx context.Context, backups *ship.Backups, acceptLoss bool) error {
	holds, loss := l.client.Map().Holds, error(nil)
	newest, err := backups.At(ctx, time.Time{})
	if errors.Is(err, objstore.NotFound) { // no backup is complete
		return nil
	}
	included := false
	if err == nil {
		included, err = l.includes(ctx, backups, newest)
	}
	uncertain := errors.Is(err, errRecordReplaced)
	switch {
	case errors.Is(err, objstore.Corrupt), errors.Is(err, objstore.NotFound):
		loss = fmt.Errorf("the newest backup is damaged, and may have the last copy of some mail (%w); back up to a new location", err)
	case err != nil && !uncertain:
		return fmt.Errorf("compare the store with the newest backup: %w", err)
	case included:
		return nil
	default:
		about, err := AboutBackup(newest)
		if err != nil {
			return err
		}
		holds = slices.Concat(holds, about.Map.Holds) // the store lacks the holds that were set later
		relation := "is newer than this store,"
		if uncertain {
			relation = "cannot be compared with this store, because it is from a release before 0.4 and the store has since been backed up elsewhere; it may be newer,"
		}
		loss = fmt.Errorf("the backup of %s %s and may have the last copy of some mail; "+
			"restore that backup into a new directory, deliver its mail with 'pillarbox rescue', and then back up to a new location", newest.Time.Format(time.RFC3339), relation)
	}
	if refusal := discard.ContinueBackups.CheckReadable(loss, holds, acceptLoss); refusal != nil {
		return fault.Foreign.Errorf("%w", refusal)
	}
	return nil
}

// includes reports whether the store's history includes a backup. Each backup advances the
// store's bookmark before it reads, so it contains a bookmark that no earlier state has.
func (l *locationBook) includes(ctx context.Context, backups *ship.Backups, b *ship.Backup) (bool, error) {
	root, err := backedUpRoot(ctx, backups, b)
	if err != nil {
		return false, err
	}
	var record locationRecord
	if err := readBackedUpAttr(root, locationPrefix+l.id, &record); err != nil {
		return false, err
	}
	if record.Bookmark.Count > 0 {
		return l.record.Bookmark.Includes(record.Bookmark), nil
	}
	// A backup of a release before 0.4 contains only the time of the backup before it.
	var ours, theirs backupRecord
	if err := errors.Join(readRootAttr(ctx, l.client, backupAttr, &ours), readBackedUpAttr(root, backupAttr, &theirs)); err != nil {
		return false, err
	}
	return ours.reaches(theirs, backups.Mark().FSID)
}

// errRecordReplaced means that a copy's own backup has replaced the record that it had inherited.
var errRecordReplaced = errors.New("the store no longer has the original's record of its backups")

// reaches reports whether a store with record r is as new as a backup of the original that contains another.
func (r backupRecord) reaches(backedUp backupRecord, original string) (bool, error) {
	inherited := r.FSID == original || r.FSID == backedUp.FSID
	switch {
	case r.Time.Before(backedUp.Time):
		return false, nil
	case inherited || backedUp.Time.IsZero(): // no restore is older than the first backup
		return true, nil
	}
	return false, errRecordReplaced
}

// readBackedUpAttr is readRootAttr for the result of backedUpRoot.
func readBackedUpAttr[T backupRecord | locationRecord](root volume.View, name string, record *T) error {
	value, err := volume.GetXattr(root, objstore.VolumeRoot(objstore.RootVolume), name)
	if errors.Is(err, objstore.NoAttr) {
		return nil
	} else if err != nil {
		return err
	}
	return json.Unmarshal(value, record)
}
