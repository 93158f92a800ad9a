package mon

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/internal/access"
	"pillarbox/mon/internal/accesstokens"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/offsite"
	"pillarbox/mon/monapi"
)

// inheritBatch is the number of records that Inherit writes in one transaction.
const inheritBatch = 500

// Contents is what a monitor passes on to a successor with another certificate authority.
type Contents struct {
	Seed                          // the secrets of its S3 users are in clear
	Backups  *monapi.BackupPolicy // from a backup, if there is no old monitor
	BackedUp bool                 // likewise: health expects backups even without a policy
	Access   monapi.AccessTokens  // likewise

	records []clientv3.Op
}

// Contents returns everything but the certificate authority and what depends on
// it: tokens and the list of certificates. It uses up one session ID.
func (m *Monitor) Contents(ctx context.Context) (c *Contents, err error) {
	c = &Contents{}
	if c.Map, err = m.Map(ctx); err != nil {
		return nil, err
	}
	if c.Session, err = m.session(ctx, 0); err != nil {
		return nil, err
	}
	if c.S3, err = m.Users.S3Keys(ctx); err != nil {
		return nil, err
	}
	res, err := m.db.Client.Get(ctx, db.PrefixRecord, clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", db.PrefixRecord, m.db.Cause(err))
	}
	for _, kv := range res.Kvs {
		if key := string(kv.Key); !strings.HasPrefix(key, access.PrefixCredential) {
			c.records = append(c.records, clientv3.OpPut(key, string(kv.Value), clientv3.WithLease(db.RecordLease)))
		}
	}
	return c, nil
}

// Inherit completes a monitor that was opened with the Seed of c. It stores the S3
// users and the records, and adds a command of the actor in ctx to the audit log.
func (m *Monitor) Inherit(ctx context.Context, c *Contents, command string) error {
	rest, err := db.AppendRecord(c.records, offsite.KeyBackupPolicy, c.Backups)
	if err != nil {
		return err
	}
	if c.BackedUp {
		if _, err := m.Offsite.ExpectBackups(ctx, monapi.None{}); err != nil {
			return err
		}
	}
	if len(c.Access.Tokens) > 0 {
		if _, err := tokensCommand(accesstokens.Service.Restore)(m, ctx, c.Access); err != nil {
			return err
		}
	}
	for batch := range slices.Chunk(rest, inheritBatch) {
		if err := m.db.Write(ctx, batch...); err != nil {
			return fmt.Errorf("copy the old monitor's records: %w", err)
		}
	}
	return m.Access.Audited(ctx, command, func() error { return m.Users.KeepS3(ctx, c.S3) })
}

// SessionFloor returns the lowest ID that a monitor gives to a session at a time.
func SessionFloor(now time.Time) uint64 { return sessionFloor(now) }
