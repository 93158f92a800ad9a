package monrpc

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
)

func TestAwaitMigration(t *testing.T) {
	old, migrated := &objstore.Map{Format: objstore.DenseFormat}, &objstore.Map{Format: objstore.MapFormat, DaemonFormat: objstore.MapFormat}
	for name, c := range map[string]struct {
		migratesAfter, deadline, wantWait time.Duration
		meanwhile, want                   error
	}{
		"migrated":             {deadline: time.Hour},
		"an upgraded monitor":  {migratesAfter: 6 * time.Second, deadline: time.Hour, wantWait: 6 * time.Second},
		"a restarting monitor": {migratesAfter: 6 * time.Second, deadline: time.Hour, wantWait: 6 * time.Second, meanwhile: ErrAway},
		"an older program":     {migratesAfter: time.Hour, deadline: time.Hour, wantWait: migrationTime, want: ErrNotMigrated},
		"a caller's deadline":  {migratesAfter: time.Hour, deadline: time.Second, wantWait: time.Second, want: ErrNotMigrated},
		"a revocation":         {migratesAfter: time.Hour, deadline: time.Hour, wantWait: migrationPoll, meanwhile: objstore.NotPermitted, want: objstore.NotPermitted},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			began := time.Now()
			read := func(context.Context) (*objstore.Map, error) {
				if time.Since(began) < c.migratesAfter {
					return old, c.meanwhile
				}
				return migrated, nil
			}
			first, _ := read(ctx)
			got, err := AwaitMigration(ctx, first, read, slog.New(slog.DiscardHandler))
			if !errors.Is(err, c.want) || (got == migrated) != (c.want == nil) || time.Since(began) != c.wantWait {
				t.Errorf("%s: %v after %v, want %v after %v", name, err, time.Since(began), c.want, c.wantWait)
			}
		})
	}
}
