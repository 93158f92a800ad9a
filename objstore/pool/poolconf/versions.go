package poolconf

import (
	"context"
	"time"

	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/layer"
)

// At returns a read-only location with the versions of the objects that were current at a time.
func (l *Location) At(t time.Time) *Location {
	past := *l
	past.kind.Open = func(ctx context.Context, settings map[string]string) (pool.Store, error) {
		driver, err := l.kind.Open(ctx, settings)
		if err != nil {
			return nil, err
		}
		versions, ok := driver.(pool.VersionStore)
		if !ok {
			return nil, fault.Usage.Errorf("%s: old versions can be read only from a location of type s3", l.path)
		}
		return &pastStore{versions: versions, at: t, ids: map[string]string{}}, nil
	}
	return &past
}

// Versions opens the location's versions and locks. It returns nil if the driver has none.
func (l *Location) Versions(ctx context.Context) (pool.VersionStore, error) {
	driver, err := l.kind.Open(ctx, l.settings)
	if _, ok := driver.(pool.VersionStore); err != nil || !ok {
		return nil, err
	}
	return retriedVersions{&renewing{Location: *l, driver: driver}}, nil
}

// retriedVersions retries requests and renews credentials, like the Store of a Location.
type retriedVersions struct{ driver *renewing }

func (r retriedVersions) do(ctx context.Context, request func(context.Context, pool.VersionStore) error) error {
	return layer.RetryRequest(ctx, func(ctx context.Context) error {
		return r.driver.do(ctx, func(s pool.Store) error { return request(ctx, s.(pool.VersionStore)) })
	})
}

func (r retriedVersions) ListVersions(ctx context.Context, prefix, from string) (list []pool.Version, next string, err error) {
	err = r.do(ctx, func(ctx context.Context, s pool.VersionStore) (err error) {
		list, next, err = s.ListVersions(ctx, prefix, from)
		return err
	})
	return list, next, err
}

func (r retriedVersions) GetVersion(ctx context.Context, name, id string, off int64, p []byte) error {
	return r.do(ctx, func(ctx context.Context, s pool.VersionStore) error { return s.GetVersion(ctx, name, id, off, p) })
}

func (r retriedVersions) DefaultLock(ctx context.Context) (lock pool.Lock, err error) {
	err = r.do(ctx, func(ctx context.Context, s pool.VersionStore) (err error) {
		lock, err = s.DefaultLock(ctx)
		return err
	})
	return lock, err
}

func (r retriedVersions) ExtendLock(ctx context.Context, name string, lock pool.Lock) error {
	return r.do(ctx, func(ctx context.Context, s pool.VersionStore) error { return s.ExtendLock(ctx, name, lock) })
}
