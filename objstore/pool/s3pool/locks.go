package s3pool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// DefaultLock implements pool.VersionStore.
func (s *Store) DefaultLock(ctx context.Context) (none pool.Lock, _ error) {
	out, err := s.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &s.bucket})
	if err != nil {
		err = s.failOptional("read the Object Lock settings of", s.bucket, "s3:GetBucketObjectLockConfiguration", err)
		if errors.Is(err, objstore.NotFound) || errors.Is(err, objstore.Unsupported) || errors.Is(err, objstore.NotPermitted) && s.lacksVersions(ctx) {
			err = nil
		}
		return none, err
	}
	config := out.ObjectLockConfiguration
	if config == nil || config.Rule == nil || config.Rule.DefaultRetention == nil {
		return none, nil
	}
	now, ok := awsmiddleware.GetServerTime(out.ResultMetadata) // a wrong local clock could lock objects for years
	if !ok {
		now = time.Now() // the provider has accepted it in the signature
	}
	rule := config.Rule.DefaultRetention
	days := aws.ToInt32(rule.Days) + 365*aws.ToInt32(rule.Years)
	return pool.Lock{Mode: string(rule.Mode), From: now.UTC().Truncate(time.Second), Period: time.Duration(days) * 24 * time.Hour}, nil
}

// lacksVersions reports whether the location is empty or unversioned, and so has no locks.
func (s *Store) lacksVersions(ctx context.Context) bool {
	out, err := s.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.bucket, Key: s.key(pool.OwnerName)})
	return statusOf(err) == http.StatusNotFound || err == nil && out.VersionId == nil
}

// ExtendLock implements pool.VersionStore.
func (s *Store) ExtendLock(ctx context.Context, name string, lock pool.Lock) error {
	want := &types.ObjectLockRetention{Mode: types.ObjectLockRetentionMode(lock.Mode), RetainUntilDate: new(lock.Until())}
	put := func() error {
		_, err := s.client.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{Bucket: &s.bucket, Key: s.key(name), Retention: want}, withContentMD5)
		return err
	}
	err := put()
	if status := statusOf(err); !throttled(err) && (status == http.StatusForbidden || status == http.StatusBadRequest) {
		// A provider refuses to shorten a lock, and may refuse to change its mode.
		switch have, unknown := s.client.GetObjectRetention(ctx, &s3.GetObjectRetentionInput{Bucket: &s.bucket, Key: s.key(name)}); {
		case throttled(unknown):
			err = unknown
		case unknown != nil || have.Retention == nil:
		case !aws.ToTime(have.Retention.RetainUntilDate).Before(lock.Until()):
			want.Mode, err = have.Retention.Mode, nil
		case have.Retention.Mode != want.Mode && have.Retention.Mode != "":
			want.Mode = have.Retention.Mode
			err = put()
		}
	}
	if err == nil {
		if lock.Mode == string(types.ObjectLockRetentionModeCompliance) && want.Mode == types.ObjectLockRetentionModeGovernance {
			return fmt.Errorf("%s: %w", name, pool.ErrWeakerLock)
		}
		return nil
	}
	if status := statusOf(err); status == http.StatusNotFound || status == http.StatusMethodNotAllowed { // the latter is for a delete marker
		return cmp.Or(s.Get(ctx, name, 0, make([]byte, 1)), fmt.Errorf("extend the lock of %s, which exists: %w", name, err))
	}
	return s.failOptional("extend the lock of", name, "s3:PutObjectRetention and s3:GetObjectRetention", err)
}
