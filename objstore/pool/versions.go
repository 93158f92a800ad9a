package pool

import (
	"context"
	"errors"
	"time"
)

// VersionStore is a driver whose provider can keep old versions of objects, and lock them.
type VersionStore interface {
	// ListVersions is Store.List for all versions of the objects whose names begin with prefix.
	// They are sorted by name, and then newest first. Unsupported: the provider has no versions.
	ListVersions(ctx context.Context, prefix, from string) (list []Version, next string, err error)
	// GetVersion is Store.Get for one version.
	GetVersion(ctx context.Context, name, id string, off int64, p []byte) error
	// DefaultLock returns the lock that an upload would get now. Its Period is 0 if there is none.
	DefaultLock(ctx context.Context) (Lock, error)
	// ExtendLock protects an object's current version at least as long as the lock. NotFound, ErrWeakerLock.
	ExtendLock(ctx context.Context, name string, lock Lock) error
}

// ErrWeakerLock means that an object is locked for long enough, but the provider has refused to raise the lock's mode.
var ErrWeakerLock = errors.New("the lock remains in governance mode")

// Version is one state of an object.
type Version struct {
	Object
	ID      string
	Deleted bool // it is a delete marker
	Latest  bool
}

// Lock keeps a version from being deleted.
type Lock struct {
	Mode   string    // as the provider names it
	From   time.Time // by the provider's clock
	Period time.Duration
}

// Until returns the end of the lock.
func (l Lock) Until() time.Time { return l.From.Add(l.Period) }

// EachVersion calls fn in the order of ListVersions, until it returns false.
func EachVersion(ctx context.Context, s VersionStore, prefix string, fn func(Version) bool) error {
	for from := ""; ; {
		list, next, err := s.ListVersions(ctx, prefix, from)
		if err != nil {
			return err
		}
		for _, v := range list {
			if !fn(v) {
				return nil
			}
		}
		if from = next; from == "" {
			return nil
		}
	}
}
