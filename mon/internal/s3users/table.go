package s3users

import (
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// convertTable indexes the users that releases up to 0.6 keep in one table under db.KeyS3, in one
// transaction. That key remains as an empty value of db.IndexedFormat, which marks the conversion
// as done. It changes nothing if another monitor has written the key meanwhile.
func (m *Service) convertTable(ctx context.Context) error {
	res, err := m.DB.Get(ctx, db.KeyS3)
	if err != nil {
		return err
	}
	var table map[string]*monapi.S3User
	var rev int64
	for _, kv := range res.Kvs {
		b, err := db.Unseal(db.KeyS3, kv.Value)
		if err != nil {
			return err
		}
		if kv.Value[0] == db.IndexedFormat {
			return m.checkSerial(ctx)
		}
		if err := json.Unmarshal(b, &table); err != nil {
			return fmt.Errorf("%w: %w", objstore.Corrupt, err)
		}
		rev = kv.ModRevision
	}
	ops := []clientv3.Op{clientv3.OpPut(db.KeyS3, db.SealAs(db.IndexedFormat, db.KeyS3, nil)), nextS3Serial()}
	for _, u := range table {
		entries, err := s3Entries(u)
		if err != nil {
			return err
		}
		for key, value := range entries {
			ops = append(ops, clientv3.OpPut(key, value))
		}
	}
	_, err = m.DB.Commit(ctx, db.KeyS3, rev, ops...)
	return err
}

func (m *Service) checkSerial(ctx context.Context) error {
	res, err := m.DB.Get(ctx, SerialKey, clientv3.WithCountOnly())
	if err == nil && res.Count == 0 {
		err = fmt.Errorf("%s is missing: %w", SerialKey, objstore.Corrupt)
	}
	return err
}
