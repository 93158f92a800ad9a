package ship

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// laggingListing omits one object from listings.
type laggingListing struct {
	pool.Store
	omitted string
}

func (s laggingListing) List(ctx context.Context, from string) ([]pool.Object, string, error) {
	list, next, err := s.Store.List(ctx, from)
	return slices.DeleteFunc(list, func(o pool.Object) bool { return o.Name == s.omitted }), next, err
}

type bookmarkMap map[string]Bookmark

func (m bookmarkMap) Load(_ context.Context, id string) (Bookmark, error) { return m[id], nil }

func (m bookmarkMap) Save(_ context.Context, id string, b Bookmark) error {
	m[id] = b
	return nil
}

func TestPruneRefusesStaleListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBackupBench(t)
		b.opt.Bookmarks = bookmarkMap{}
		b.backUp()
		time.Sleep(time.Minute)
		b.add()
		manifest := backupName(b.backUp().Time)
		b.opt.Store = laggingListing{b.opt.Store, manifest}
		if _, err := b.open().Prune(t.Context(), time.Hour, "prune"); !errors.Is(err, objstore.Unavailable) || len(b.objects(bodyPrefix)) != 1 {
			t.Errorf("with a stale listing: %v, bodies %q", err, b.objects(bodyPrefix))
		}
		must(t, b.opt.Store.Delete(t.Context(), []string{manifest}))
		if _, err := b.open().Prune(t.Context(), time.Hour, "prune"); err != nil || len(b.objects(bodyPrefix)) != 0 {
			t.Errorf("after an interrupted backup: %v, bodies %q", err, b.objects(bodyPrefix))
		}
	})
}
