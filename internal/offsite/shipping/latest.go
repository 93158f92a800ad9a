package shipping

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// LatestAbout reads the description in the newest backup or the shipped data of a location. It changes nothing.
func LatestAbout(ctx context.Context, location, keyFile string) (about *About, err error) {
	defer func() {
		if err != nil {
			err = fault.Opening(fmt.Errorf("%s: %w", location, err))
		}
	}()
	store, _, err := openLocation(ctx, location)
	if err != nil {
		return nil, err
	}
	backups, err := openBackups(ctx, store, keyFile)
	if errors.Is(err, objstore.NotFound) {
		_, about, err = Find(ctx, store, keyFile)
		return about, err
	}
	if err != nil {
		return nil, err
	}
	b, err := backups.At(ctx, time.Time{})
	if err != nil {
		return nil, err
	}
	return parseAbout(b.About)
}
