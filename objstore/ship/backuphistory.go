package ship

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/bookmark"
	"pillarbox/objstore"
)

// Bookmark is a point in a store's history.
type Bookmark = bookmark.Bookmark

// Bookmarks stores one Bookmark for each backup location, together with the store's mail.
type Bookmarks interface {
	// Load returns the zero value for a new location.
	Load(ctx context.Context, location string) (Bookmark, error)
	Save(ctx context.Context, location string, b Bookmark) error
}

// ErrForked refuses a backup of a store that may have reused the chunk IDs of earlier backups.
var ErrForked = errors.New("the store has gone back in time or was cloned since the last backup there, and that backup may have mail that the store has lost; restore that backup into a new directory, deliver its mail with 'pillarbox rescue', and then back up to a new location")

// ErrRolledBack is the ErrForked of a whole store, as opposed to that of a placement group.
var ErrRolledBack = fmt.Errorf("%w", ErrForked)

// advanceMark checks the store's history, and writes the owner marker with a new bookmark.
func (bs *Backups) advanceMark(ctx context.Context, opt BackupOptions) error {
	if opt.Bookmarks != nil {
		b, err := opt.Bookmarks.Load(ctx, bs.mark.ID)
		if err != nil {
			return fmt.Errorf("check the store's history: %w", err)
		}
		if !b.Includes(bs.mark.Bookmark) {
			return ErrRolledBack
		}
		b = b.Next()
		if err := opt.Bookmarks.Save(ctx, bs.mark.ID, b); err == nil {
			bs.mark.Bookmark = b
		} else { // a full or failing store needs its backup most
			opt.Log.Warn("cannot note this backup in the store; the next backup may not detect a rollback", "err", err)
		}
	}
	return putMark(ctx, bs.store, bs.sealer, opt.Keys, bs.mark)
}

// checkListed fails if the last backup exists but is not among the listed times.
// A prune would then delete objects that it needs.
func (bs *Backups) checkListed(ctx context.Context, times []time.Time) error {
	last := bs.mark.Latest
	if last.IsZero() || slices.ContainsFunc(times, last.Equal) {
		return nil
	}
	if size, err := bs.storedSize(ctx, backupName(last)); err != nil || size == 0 { // an interrupted backup has no manifest
		return err
	}
	return fmt.Errorf("nothing was pruned, because the provider's listing lacks the backup of %s; try again when its replicas have caught up: %w", last.Format(time.RFC3339), objstore.Unavailable)
}
