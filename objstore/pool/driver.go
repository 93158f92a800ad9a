package pool

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
)

// BackupBodies begins the names of the large bodies in a backup location.
const BackupBodies = "bodies/"

// IsBody reports whether an object holds a large body or a pack. Bodies are never
// overwritten. The other objects are metadata, and many of them are short-lived.
func IsBody(name string) bool {
	_, chunk := ParseName(name)
	return chunk || strings.HasPrefix(name, BackupBodies)
}

// MissingLocation is the error for a bucket or container that does not exist. Its kind
// is NotPermitted, as for wrong credentials: NotFound would mean that an object is lost.
type MissingLocation struct{ Setting, Name string }

func (m *MissingLocation) Error() string {
	return fmt.Sprintf("%s %q does not exist; create it, or correct %q in the pool file", m.Setting, m.Name, m.Setting)
}

// Unwrap returns the error's kind.
func (*MissingLocation) Unwrap() error { return objstore.NotPermitted }

// HTTPURL is a Check for an optional address of a service.
func HTTPURL(value string) error {
	if u, err := url.Parse(value); value != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		return errors.New("must be a URL that begins with https:// or http://") // the value may contain a password
	}
	return nil
}

// singleDeletes is how many requests DeleteEach makes at a time.
const singleDeletes = 8

// DeleteEach deletes objects one by one, for a provider without batch deletes. It ignores NotFound.
func DeleteEach(ctx context.Context, names []string, remove func(ctx context.Context, name string) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(singleDeletes)
	for _, name := range names {
		g.Go(func() error {
			if err := remove(ctx, name); !errors.Is(err, objstore.NotFound) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}
