package site

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// settingsCopier keeps the standby's pools, rules, S3 users and access tokens equal to the primary's.
type settingsCopier struct {
	layouts Layouts

	epochs [2]uint64 // of both maps at the last copy
	users  [2]string // their versions, likewise
	seen   time.Time // when the primary's map was first read

	refused       time.Time // when the standby last refused the policy for backups
	tokensRefused time.Time // likewise for the access tokens
}

// copy takes the time up to which the standby has the primary's mail.
func (c *settingsCopier) copy(ctx context.Context, from, to side, asOf time.Time) error {
	source := from.read.Map
	if source.Epoch != c.epochs[0] {
		c.epochs, c.seen = [2]uint64{source.Epoch}, time.Now()
	}
	removed := slices.ContainsFunc(to.read.Map.Pools, func(p objstore.Pool) bool { return source.Pool(p.ID) == nil })
	if to.read.Map.Epoch != c.epochs[1] || removed {
		plan := poolPlan{layouts: c.layouts, external: to.access.Pools, shrink: true, filled: true, keepRemoved: !asOf.After(c.seen)}
		err := to.change(ctx, func(s monapi.SiteState, req *monapi.SiteChange) (err error) {
			if req.Site.Since != to.site().Since {
				return errRoleChanged
			}
			req.Settings, err = plan.settings(ctx, source, s.Map)
			return err
		})
		if err != nil {
			return err
		}
		c.epochs[1] = to.read.Map.Epoch
	}
	if time.Since(c.refused) > time.Minute {
		if err := copyBackupPolicy(ctx, from, to); err != nil { // it needs every monitor, and replication does not
			c.refused = time.Now()
			to.Log.Warn("cannot copy the maximum age of backups; retrying", "err", err)
		}
	}
	if time.Since(c.tokensRefused) > time.Minute {
		if err := copyAccessTokens(ctx, from, to); err != nil { // a standby of release 0.7 must still get the mail
			c.tokensRefused = time.Now()
			to.Log.Warn("cannot copy the access tokens; retrying", "err", err)
		}
	}
	return c.copyUsers(ctx, from, to)
}

func copyAccessTokens(ctx context.Context, from, to side) error {
	tokens, err := from.users().AccessTokens(ctx)
	if err != nil {
		return err
	}
	return to.setAccessTokens(ctx, tokens)
}

// setAccessTokens replaces the cluster's tokens, if they differ.
func (c *Cluster) setAccessTokens(ctx context.Context, want monapi.AccessTokens) error {
	have, err := c.users().AccessTokens(ctx)
	if err != nil {
		return err
	}
	if len(have.Tokens)+len(want.Tokens) == 0 || reflect.DeepEqual(have, want) {
		return nil
	}
	_, err = call(ctx, c, monapi.AccessRestore, want)
	return err
}

// copyBackupPolicy makes the standby's health expect backups after a promotion, as the primary's does.
func copyBackupPolicy(ctx context.Context, from, to side) error {
	switch want, have := from.read.Backups, to.read.Backups; {
	case want != nil && (have == nil || *have != *want):
		return to.setBackupPolicy(ctx, *want)
	case have == nil && from.read.DefaultBackupAge && !to.read.DefaultBackupAge:
		return to.expectBackups(ctx)
	}
	return nil
}

func (c *Cluster) expectBackups(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, monitorTime)
	defer cancel()
	return monapi.BackupExpected.Send(ctx, c.conn.Member.Mons.Command, monapi.None{})
}

func (c *Cluster) setBackupPolicy(ctx context.Context, p monapi.BackupPolicy) error {
	_, err := call(ctx, c, monapi.BackupMaxAge, monapi.MaxAge{Age: time.Duration(p.MaxAgeSeconds) * time.Second})
	return err
}

func (c *settingsCopier) copyUsers(ctx context.Context, from, to side) (err error) {
	var versions [2]string
	for i, s := range []side{from, to} {
		if versions[i], err = monapi.S3Version.Call(ctx, s.users(), monapi.None{}); err != nil {
			return err
		}
	}
	if versions == c.users {
		return nil
	}
	users, err := from.users().S3Keys(ctx)
	if err == nil {
		err = to.setUsers(ctx, to.site().Since, users)
	}
	if err == nil {
		c.users = versions
	}
	return err
}

func (c *Cluster) users() monapi.Sender { return c.conn.Member.Mons.Command }

// userBatch is how many S3 users one command changes.
const userBatch = 100

// setUsers replaces the cluster's S3 users.
func (c *Cluster) setUsers(ctx context.Context, since uint64, users []monapi.S3User) error {
	want := map[string]json.RawMessage{}
	for _, u := range users {
		b, err := json.Marshal(u)
		if err != nil {
			return err
		}
		want[u.ID] = b
	}
	have, err := c.users().S3Keys(ctx)
	if err != nil {
		return err
	}
	var remove []string
	for _, u := range have {
		var next monapi.S3User
		if b, err := json.Marshal(u); err == nil && bytes.Equal(b, want[u.ID]) {
			delete(want, u.ID)
		} else if json.Unmarshal(want[u.ID], &next) != nil || releasesName(u, next) {
			remove = append(remove, u.ID)
		}
	}
	var batches []monapi.SiteUserBatch
	for ids := range slices.Chunk(remove, userBatch) {
		batches = append(batches, monapi.SiteUserBatch{Since: since, Remove: ids})
	}
	for put := range slices.Chunk(slices.Collect(maps.Values(want)), userBatch) {
		batches = append(batches, monapi.SiteUserBatch{Since: since, Put: put})
	}
	for _, b := range batches {
		if _, err := call(ctx, c, monapi.SiteUsers, b); err != nil {
			return err
		}
	}
	return nil
}

// releasesName reports whether a user gives up an access key or an address. Another user may
// have taken it, so the old record must go first.
func releasesName(was, now monapi.S3User) bool {
	for access := range was.Keys {
		if _, kept := now.Keys[access]; !kept {
			return true
		}
	}
	return was.Email != now.Email
}
