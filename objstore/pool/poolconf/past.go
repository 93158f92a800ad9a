package poolconf

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
)

// maxVersionIDs bounds the cache of a pastStore. It only has to outlast the reads of one object.
const maxVersionIDs = 4096

var errPastReadOnly = fault.Usage.Errorf("the old versions of a location are read-only")

// pastStore is a pool.Store with the versions that were current at one time.
type pastStore struct {
	versions pool.VersionStore
	at       time.Time

	mu  sync.Mutex
	ids map[string]string // by object name
}

func (*pastStore) Put(context.Context, string, []byte) error    { return errPastReadOnly }
func (*pastStore) Create(context.Context, string, []byte) error { return errPastReadOnly }
func (*pastStore) Delete(context.Context, []string) error       { return errPastReadOnly }

func (s *pastStore) Get(ctx context.Context, name string, off int64, p []byte) error {
	id, err := s.versionID(ctx, name)
	if err != nil {
		return err
	}
	return s.versions.GetVersion(ctx, name, id, off, p)
}

func (s *pastStore) versionID(ctx context.Context, name string) (string, error) {
	s.mu.Lock()
	id, found := s.ids[name]
	s.mu.Unlock()
	if found {
		return id, nil
	}
	err := pool.EachVersion(ctx, s.versions, name, func(v pool.Version) bool {
		if v.Name == name && v.Modified.After(s.at) {
			return true
		}
		id, found = v.ID, v.Name == name && !v.Deleted
		return false
	})
	switch {
	case errors.Is(err, objstore.Unsupported):
		return "", fault.Usage.Errorf("the provider keeps no old versions: %v", err)
	case err != nil:
		return "", err
	case !found:
		return "", fmt.Errorf("get %s: the provider has no version from that time: %w", name, objstore.NotFound)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ids) >= maxVersionIDs {
		clear(s.ids)
	}
	s.ids[name] = id
	return id, nil
}

// List adds the last decided name to the driver's position, because an object's versions can span pages.
func (s *pastStore) List(ctx context.Context, from string) (list []pool.Object, next string, _ error) {
	decided, from, _ := strings.Cut(from, "\x00")
	versions, next, err := s.versions.ListVersions(ctx, "", from)
	for _, v := range versions {
		if v.Name == decided || v.Modified.After(s.at) {
			continue
		}
		if decided = v.Name; !v.Deleted {
			list = append(list, v.Object)
		}
	}
	if next != "" {
		next = decided + "\x00" + next
	}
	return list, next, err
}
