package mon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/lease"

	"pillarbox/mon/internal/holders"
	"pillarbox/objstore"
)

// The first release reports a database as damaged if it has an unknown key, but accepts any key
// below prefixToken that has a lease. Newer records lie there, under a lease that never ends, so
// that such a monitor can still run in the cluster.
const (
	prefixRecord = prefixToken + "records/"
	endOfTokens  = prefixToken + "g" // a token's key ends in hexadecimal digits

	recordLease    = 1
	recordLeaseTTL = 100 * 365 * 24 * 60 * 60 // seconds; each new leader restarts it
)

// record is a JSON value that the monitors store under a common key prefix.
type record interface {
	token | Credential | ClientInfo | AuditEntry | BackupPolicy | BackupRun | ShippingStatus | coverageRecord | SiteStatus | holders.List | osdBookmark
}

// keyed is a record with its key.
type keyed[T record] struct {
	key   string
	value T
}

// readRecords returns the records in a range of keys.
func readRecords[T record](ctx context.Context, m *Monitor, key string, opts ...clientv3.OpOption) ([]keyed[T], error) {
	res, err := m.client.Get(ctx, key, opts...)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", key, m.cause(err))
	}
	list := make([]keyed[T], len(res.Kvs))
	for i, kv := range res.Kvs {
		list[i].key = string(kv.Key)
		b, err := unseal(list[i].key, kv.Value)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(b, &list[i].value); err != nil {
			return nil, fmt.Errorf("value of %s: %w: %w", kv.Key, objstore.Corrupt, err)
		}
	}
	return list, nil
}

// readRecord returns the record of one key, or nil.
func readRecord[T record](ctx context.Context, m *Monitor, key string, opts ...clientv3.OpOption) (*T, error) {
	list, err := readRecords[T](ctx, m, key, opts...)
	if len(list) == 0 {
		return nil, err
	}
	return &list[0].value, nil
}

// appendRecord adds the write of a record to ops, unless the record is nil.
func appendRecord[T record](ops []clientv3.Op, key string, value *T) ([]clientv3.Op, error) {
	if value == nil {
		return ops, nil
	}
	put, err := putRecord(key, *value)
	return append(ops, put), err
}

func putRecord[T record](key string, value T) (clientv3.Op, error) {
	b, err := json.Marshal(value)
	if err != nil {
		return clientv3.Op{}, fmt.Errorf("encode %s: %w", key, err)
	}
	return clientv3.OpPut(key, seal(key, b), clientv3.WithLease(recordLease)), nil
}

// write commits unconditional writes.
func (m *Monitor) write(ctx context.Context, ops ...clientv3.Op) error {
	if len(ops) == 0 {
		return nil
	}
	if err := m.prepareWrite(ctx); err != nil {
		return err
	}
	if err := m.grantRecordLease(ctx); err != nil {
		return m.cause(err)
	}
	if _, err := m.client.Txn(ctx).Then(ops...).Commit(); err != nil {
		return m.cause(err)
	}
	return nil
}

func (m *Monitor) grantRecordLease(ctx context.Context) error {
	if m.recordLeased.Load() {
		return nil
	}
	res, err := m.client.Leases(ctx)
	if err == nil && !slices.Contains(res.Leases, clientv3.LeaseStatus{ID: recordLease}) {
		_, err = m.etcd.Server.LeaseGrant(ctx, &etcdserverpb.LeaseGrantRequest{ID: recordLease, TTL: recordLeaseTTL})
	}
	if err != nil && !errors.Is(err, lease.ErrLeaseExists) {
		return err
	}
	m.recordLeased.Store(true)
	return nil
}

// trimRecords deletes all but the most recently written records below each prefix.
func (m *Monitor) trimRecords(ctx context.Context, prefixes []string, keep int) error {
	var ops []clientv3.Op
	for _, prefix := range prefixes {
		res, err := m.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend))
		if err != nil {
			return fmt.Errorf("read %s: %w", prefix, m.cause(err))
		}
		for _, kv := range res.Kvs[min(keep, len(res.Kvs)):] {
			ops = append(ops, clientv3.OpDelete(string(kv.Key)))
		}
	}
	return m.write(ctx, ops...)
}
