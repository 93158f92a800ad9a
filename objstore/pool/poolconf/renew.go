package poolconf

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// renewing rereads the secrets in a pool file when the provider rejects a request,
// and repeats the request if they have changed. The other settings, and with them
// the location, stay as they were at the start.
type renewing struct {
	Location

	mu     sync.Mutex // guards settings and driver
	driver pool.Store
}

func (r *renewing) current() pool.Store {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.driver
}

// renew replaces the driver if the file has other secrets.
func (r *renewing) renew(ctx context.Context) error {
	if st, err := os.Stat(r.path); err != nil || !st.Mode().IsRegular() { // none, or a pipe that was read
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	file, err := read(r.path)
	if err != nil {
		return err
	}
	settings := maps.Clone(r.settings)
	maps.DeleteFunc(settings, func(name, _ string) bool { return r.kind.Settings[name].Secret })
	for name, value := range file.Settings {
		if r.kind.Settings[name].Secret {
			settings[name] = value
		}
	}
	if maps.Equal(settings, r.settings) {
		return nil
	}
	driver, err := r.kind.Open(ctx, settings)
	if err == nil {
		r.settings, r.driver = settings, driver
	}
	return err
}

func (r *renewing) do(ctx context.Context, request func(pool.Store) error) error {
	used := r.current()
	err := request(used)
	if !errors.Is(err, objstore.NotPermitted) {
		return err
	}
	if failed := r.renew(ctx); failed != nil {
		return fmt.Errorf("%w; cannot reload the credentials: %v", err, failed)
	}
	if driver := r.current(); driver != used {
		return request(driver)
	}
	return err
}

func (r *renewing) Versioned() bool { return pool.Versioned(r.current()) }

func (r *renewing) Put(ctx context.Context, name string, data []byte) error {
	return r.do(ctx, func(s pool.Store) error { return s.Put(ctx, name, data) })
}

func (r *renewing) Create(ctx context.Context, name string, data []byte) error {
	return r.do(ctx, func(s pool.Store) error { return s.Create(ctx, name, data) })
}

func (r *renewing) Get(ctx context.Context, name string, off int64, p []byte) error {
	return r.do(ctx, func(s pool.Store) error { return s.Get(ctx, name, off, p) })
}

func (r *renewing) Delete(ctx context.Context, names []string) error {
	return r.do(ctx, func(s pool.Store) error { return s.Delete(ctx, names) })
}

func (r *renewing) List(ctx context.Context, from string) (list []pool.Object, next string, err error) {
	err = r.do(ctx, func(s pool.Store) (err error) {
		list, next, err = s.List(ctx, from)
		return err
	})
	return list, next, err
}
