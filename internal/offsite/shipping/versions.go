package shipping

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
)

// VersionsAt names the state of a versioned bucket at a time, for OpenLocation. A zero time selects the present.
func VersionsAt(location string, t time.Time) string {
	if t.IsZero() {
		return location
	}
	return location + "@" + t.UTC().Format(time.RFC3339Nano)
}

// splitVersionsAt reverses VersionsAt, unless a file has that name.
func splitVersionsAt(location string) (path string, _ time.Time) {
	if i := strings.LastIndexByte(location, '@'); i >= 0 {
		t, invalid := time.Parse(time.RFC3339Nano, location[i+1:])
		if _, absent := os.Lstat(location); invalid == nil && absent != nil && !t.IsZero() {
			return location[:i], t
		}
	}
	return location, time.Time{}
}

// IsPast reports whether a location was opened with VersionsAt, and so is read-only.
func IsPast(location pool.Store) bool {
	b := bucketOf(location)
	return b != nil && b.past
}

// oldVersions returns the zero value for a location that cannot have versions.
func oldVersions(ctx context.Context, location pool.Store) (ship.OldVersions, error) {
	b := bucketOf(location)
	if b == nil || b.versions == nil {
		return ship.OldVersions{}, nil
	}
	old, err := ship.FindOldVersions(ctx, b.versions)
	if errors.Is(err, objstore.Unsupported) {
		err = nil
	}
	return old, err
}

func versionsAdvice(old ship.OldVersions) string {
	if old.Backups == 0 {
		return "the bucket has old versions of its objects; restore from them with --versions-at TIME, for a time before the damage"
	}
	at := old.Newest.Add(time.Millisecond - 1).UTC().Format("2006-01-02T15:04:05.000Z") // rounded up
	return fmt.Sprintf("the bucket has versions of %s; list or restore them with --versions-at %s, when the last was written", plural.Count(old.Backups, "backup", "backups"), at)
}

// ExplainVersions adds to an error about missing or damaged objects that the bucket has old versions.
func ExplainVersions(ctx context.Context, location pool.Store, failure error) error {
	if !errors.Is(failure, objstore.NotFound) && !errors.Is(failure, objstore.Corrupt) {
		return failure
	}
	switch old, err := oldVersions(ctx, location); {
	case err != nil:
		return fmt.Errorf("%w; it is unknown whether the bucket has old versions: %v", failure, err)
	case !old.Hidden:
		return failure
	case !errors.Is(failure, ship.ErrEmpty):
		return fmt.Errorf("%w; %s", failure, versionsAdvice(old))
	case IsPast(location):
		return fmt.Errorf("nothing can be restored from that time: %w; %s", objstore.NotFound, versionsAdvice(old))
	default:
		return fmt.Errorf("the location's objects were deleted: %w; %s", objstore.NotFound, versionsAdvice(old))
	}
}

// CheckNewest fails if the last backup survives only as an old version. Pruning never deletes that one.
func CheckNewest(ctx context.Context, location pool.Store, backups *ship.Backups, listed ...time.Time) error {
	if IsPast(location) || slices.ContainsFunc(listed, backups.Mark().Latest.Equal) {
		return nil
	}
	// Without evidence, the likely cause is an interrupted backup.
	if old, err := oldVersions(ctx, location); err == nil && old.NewestDeleted {
		return fmt.Errorf("the newest backup was deleted; %s", versionsAdvice(old))
	}
	return nil
}
