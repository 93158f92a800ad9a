package mon

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"pillarbox/objstore"
)

// SharedMap is a cluster map that many callers receive. They must not change it.
type SharedMap struct {
	Map  *objstore.Map
	JSON []byte // the encoding of Map
}

// SharedMap is Map without the cost of a private copy.
func (m *Monitor) SharedMap(ctx context.Context) (*SharedMap, error) {
	kv, _, err := m.read(ctx)
	if err != nil {
		return nil, err
	}
	return m.maps.decode(kv)
}

// WatchShared is Watch without the cost of private copies.
func (m *Monitor) WatchShared(ctx context.Context) (<-chan *SharedMap, error) {
	return watch(ctx, m, m.maps.decode)
}

// mapCache holds the newest map that was decoded.
type mapCache struct {
	mu       sync.Mutex // a leaf
	revision int64
	newest   *SharedMap
}

// decode returns the map in a record, or a newer one.
func (c *mapCache) decode(kv *mvccpb.KeyValue) (*SharedMap, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if kv.ModRevision <= c.revision {
		return c.newest, nil
	}
	cm, err := parseMap(kv.Value)
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(cm)
	if err != nil {
		return nil, fmt.Errorf("encode the cluster map: %w", err)
	}
	c.revision, c.newest = kv.ModRevision, &SharedMap{cm, encoded}
	return c.newest, nil
}
