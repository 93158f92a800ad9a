package chunkio

import (
	"context"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/routing"
	"pillarbox/objstore/pool"
)

// failingProvider fails every request with err.
type failingProvider struct {
	pool.Store
	err error
}

func (p *failingProvider) Put(context.Context, string, []byte) error        { return p.err }
func (p *failingProvider) Get(context.Context, string, int64, []byte) error { return p.err }

func TestExternalPoolErrors(t *testing.T) {
	c := newFakeCluster(t, 1, objstore.Pool{Size: 1, MinSize: 1, Outside: &objstore.Outside{Type: "s3"}})
	provider, opened := &failingProvider{}, 0
	c.store.cfg.OpenExternal = func(context.Context, *objstore.Pool) (pool.Store, error) {
		opened++
		return provider, nil
	}
	check := func(what string, err error, want objstore.Kind) {
		t.Helper()
		if routing.KindOf(err) != want {
			t.Errorf("%s: got %v, want %v", what, err, want)
		}
	}
	data, encrypted := randomData(10), testID
	encrypted.Version |= objstore.SealedVersion

	check("put of plaintext", c.put(data), objstore.NotPermitted)
	provider.err = objstore.NotPermitted
	check("refused put", c.store.Put(t.Context(), c.View().Map, encrypted, data), objstore.Unavailable)
	check("refused read", c.read(data, 0, 10), objstore.Unavailable)
	provider.err = objstore.NotFound
	check("lost object", c.read(data, 0, 10), objstore.Corrupt)
	c.freed = true
	check("freed chunk", c.read(data, 0, 10), objstore.Stale)
	if opened != 1 {
		t.Errorf("the pool was opened %d times", opened)
	}
}
