package monrpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"pillarbox/internal/core/release"
	"pillarbox/internal/core/wait"
	"pillarbox/mon/internal/migration"
	"pillarbox/objstore"
)

// ErrNotMigrated keeps an OSD or a client from starting, because it writes only this release's formats.
var ErrNotMigrated = fmt.Errorf("the cluster still has the formats of an earlier release; restart a monitor with this release, and stop all programs before %s, which 'pillarbox upgrade' lists: %w",
	release.Oldest, objstore.Unavailable)

// CheckMigrated fails with ErrNotMigrated until the monitors have migrated a map.
func CheckMigrated(cm *objstore.Map) error {
	if migration.Due(cm) {
		return ErrNotMigrated
	}
	return nil
}

const (
	// migrationTime is how long a monitor of this release may run before it has migrated the map. It
	// first gives older programs five seconds to connect, and an attempt may take as long again.
	migrationTime = 20 * time.Second
	migrationPoll = 250 * time.Millisecond
)

// AwaitMigration returns cm or, if that is not migrated, the first map from read that is. It fails with
// ErrNotMigrated if the monitors need longer than after an upgrade, because an older program runs then.
func AwaitMigration(ctx context.Context, cm *objstore.Map, read func(context.Context) (*objstore.Map, error), log *slog.Logger) (*objstore.Map, error) {
	if !migration.Due(cm) {
		return cm, nil
	}
	log.Info("waiting for the migration of the store")
	end := time.Now().Add(migrationTime)
	for time.Now().Before(end) {
		if err := wait.Sleep(ctx, migrationPoll); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotMigrated, err)
		}
		next, err := read(ctx)
		if errors.Is(err, ErrAway) { // the monitors restart for the upgrade
			continue
		}
		if err != nil {
			return nil, err
		}
		if !migration.Due(next) {
			return next, nil
		}
	}
	return nil, ErrNotMigrated
}
