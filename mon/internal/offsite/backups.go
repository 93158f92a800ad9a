package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/healthcode"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// The records of backups.
const (
	KeyBackupPolicy   = db.PrefixRecord + "backup/policy"
	keyLastBackup     = db.PrefixRecord + "backup/last"
	KeyCompleteBackup = db.PrefixRecord + "backup/complete"
	keyForkedBackup   = db.PrefixRecord + "backup/forked"
)

// ReportBackup keeps the latest report, whatever its time.
func (m *Service) ReportBackup(ctx context.Context, req monapi.Backup) (monapi.None, error) {
	run := monapi.BackupRun{Time: req.Time, Began: m.timeAgo(req.Elapsed), Unreadable: req.Unreadable}
	b := &monapi.BackupStatus{Last: &run}
	if run.Unreadable == 0 {
		b.LastComplete = &run
		if err := m.redateNeed(ctx); err != nil {
			return monapi.None{}, err
		}
	}
	return monapi.None{}, m.saveBackups(ctx, nil, b)
}

// ReportVerified follows ReportBackup.
func (m *Service) ReportVerified(ctx context.Context, req monapi.Lag) (none monapi.None, _ error) {
	last, err := db.ReadRecord[monapi.BackupRun](ctx, m.DB, keyLastBackup)
	if last == nil {
		return none, err
	}
	last.Verified = m.timeAgo(req.Lag)
	return none, m.saveBackups(ctx, nil, &monapi.BackupStatus{Last: last})
}

// AdoptBackups takes over the policy and the backups of the store that this cluster continues.
func (m *Service) AdoptBackups(ctx context.Context, b *monapi.BackupStatus) error {
	if b.DefaultMaxAgeSeconds > 0 {
		if _, err := m.ExpectBackups(ctx, monapi.None{}); err != nil {
			return err
		}
	}
	if b.Needed {
		if _, err := m.NeedBackup(ctx, monapi.None{}); err != nil {
			return err
		}
	}
	if off := b.LastComplete != nil && b.DefaultMaxAgeSeconds == 0; b.MaxAgeSeconds == 0 && !off {
		return m.saveBackups(ctx, nil, b)
	}
	return m.saveBackups(ctx, &b.BackupPolicy, b)
}

// saveBackups writes the policy and the runs that are not nil.
func (m *Service) saveBackups(ctx context.Context, policy *monapi.BackupPolicy, b *monapi.BackupStatus) error {
	ops, policyErr := db.AppendRecord(nil, KeyBackupPolicy, policy)
	ops, lastErr := db.AppendRecord(ops, keyLastBackup, b.Last)
	ops, completeErr := db.AppendRecord(ops, KeyCompleteBackup, b.LastComplete)
	if err := errors.Join(policyErr, lastErr, completeErr); err != nil {
		return err
	}
	if b.Last != nil {
		ops = append(ops, clientv3.OpDelete(keyForkedBackup))
	}
	if policy != nil && policy.MaxAgeSeconds == 0 { // the admin has given backups up
		ops = append(ops, clientv3.OpDelete(keyFailedBackups))
	}
	return m.DB.Write(ctx, ops...)
}

// SetMaxAge sets the age of the last backup at which health warns. Zero turns the check off.
func (m *Service) SetMaxAge(ctx context.Context, req monapi.MaxAge) (policy monapi.BackupPolicy, _ error) {
	policy.MaxAgeSeconds = int64(req.Age / time.Second)
	return policy, m.saveBackups(ctx, &policy, &monapi.BackupStatus{})
}

func (m *Service) readBackups(ctx context.Context, opts ...clientv3.OpOption) (*monapi.BackupStatus, error) {
	b := &monapi.BackupStatus{}
	policy, err := db.ReadRecord[monapi.BackupPolicy](ctx, m.DB, KeyBackupPolicy, opts...)
	if policy != nil {
		b.BackupPolicy = *policy
	}
	if err == nil {
		b.Last, err = db.ReadRecord[monapi.BackupRun](ctx, m.DB, keyLastBackup, clientv3.WithSerializable())
	}
	if err == nil {
		b.LastComplete, err = db.ReadRecord[monapi.BackupRun](ctx, m.DB, KeyCompleteBackup, clientv3.WithSerializable())
	}
	if err == nil && b.Last == nil {
		b.ExpectedSince, err = m.backupsExpectedSince(ctx)
	}
	if err == nil && (policy == nil || policy.MaxAgeSeconds > 0) {
		b.Needed, err = m.backupNeeded(ctx, b.LastComplete)
	}
	if err == nil {
		err = cmp.Or(m.readShippedDamage(ctx, b), m.readUncopiedKey(ctx, b))
	}
	if err != nil {
		return b, err
	}
	if inUse := b.Last != nil || !b.ExpectedSince.IsZero(); inUse && policy == nil {
		b.DefaultMaxAgeSeconds = int64(status.DefaultBackupAge / time.Second)
	}
	if b.LastComplete == nil {
		return b, nil
	}
	if b.AgeSeconds = m.backupAge.seconds(b.LastComplete.Began, m.Now()); b.AgeSeconds == nil {
		b.Unknown = fmt.Sprintf("the last complete backup is dated %s, which is in the future; check the clock", b.LastComplete.Began.Format(time.RFC3339))
	}
	return b, nil
}

// NoteBackups adds the status of backups and its health checks to st.
func (m *Service) NoteBackups(ctx context.Context, st *monapi.Status) {
	b, err := m.readBackups(ctx, clientv3.WithSerializable())
	st.Backup = b
	refused, unreadable := db.ReadRecord[monapi.BackupRun](ctx, m.DB, keyForkedBackup, clientv3.WithSerializable())
	failures, failuresErr := m.readBackupFailures(ctx, clientv3.WithSerializable())
	if refused != nil {
		failures.CheckFork(st, refused.Began, m.Now())
	}
	if err = cmp.Or(err, unreadable, failuresErr, m.notePending(ctx, st), m.noteErasures(ctx, st)); err != nil {
		b.Unknown = "cannot read the record of backups: " + err.Error()
	} else if st.Site != nil && (objstore.Site{Role: st.Site.Role}).Receives() {
		return
	}
	if refused == nil {
		failures.Check(st, m.Now())
	}
	if b.Needed {
		status.Raise(st, healthcode.BackupMissing, "migrated mail has no backup", []string{
			"the backups of the old storage no longer cover the moved accounts, and no complete backup of the store began after they moved"})
	}
	if err != nil || cmp.Or(b.MaxAgeSeconds, b.DefaultMaxAgeSeconds) > 0 {
		status.CheckBackups(st, b, m.Now())
	}
}

// BackupStatus returns the status of backups, as a majority of the monitors has it.
func (m *Service) BackupStatus(ctx context.Context, _ monapi.None) (monapi.BackupStatus, error) {
	b, err := m.readBackups(ctx)
	return *b, err
}

// BackupPolicy returns the admin's policy or nil, and whether health expects backups without one.
func (m *Service) BackupPolicy(ctx context.Context) (_ *monapi.BackupPolicy, byDefault bool, _ error) {
	policy, err := db.ReadRecord[monapi.BackupPolicy](ctx, m.DB, KeyBackupPolicy)
	if err != nil {
		return nil, false, err
	}
	b, err := m.readBackups(ctx, clientv3.WithSerializable())
	return policy, err == nil && b.DefaultMaxAgeSeconds > 0, nil // health reports a damaged record
}
