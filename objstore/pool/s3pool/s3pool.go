// Package s3pool keeps a pool's objects in a bucket of Amazon S3, or of anything
// that speaks its protocol: Ceph's Object Gateway, MinIO, Pillarbox itself.
package s3pool

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

const (
	deleteBatch = 1000 // objects in a request
	firstPage   = 250  // of a listing; some callers need no more
	laterPage   = 1000 // providers charge per page
)

// Store is a bucket, or what is below a prefix of it.
type Store struct {
	pool.Versioning
	client       *s3.Client
	bucket       string
	prefix       string
	storageClass types.StorageClass
	encryption   types.ServerSideEncryption
	versioning   bucketVersioning
}

var _ pool.Store = (*Store)(nil)

// Type is the driver: access_key, secret_key and session_token, or else the SDK's
// usual chain: environment, files, instance role.
func Type() pool.Type {
	return pool.Type{
		Settings: map[string]pool.Setting{
			"endpoint": {Check: pool.HTTPURL}, "bucket": {Needed: true}, "prefix": {Check: pool.Prefix}, "region": {},
			"path_style": {Check: pool.OneOf("true", "false")}, "storage_class": {Check: readableClass}, "sse": {}, "ca_file": {}, "profile": {},
			"access_key": {Secret: true}, "secret_key": {Secret: true}, "session_token": {Secret: true},
			pool.AllowVersioning: pool.AllowVersioningSetting(),
		},
		Open: func(ctx context.Context, settings map[string]string) (pool.Store, error) { return Open(ctx, settings) },
	}
}

// Open makes a Store of settings, which are those of Type.
func Open(ctx context.Context, settings map[string]string) (*Store, error) {
	region := settings["region"]
	if region == "" && settings["endpoint"] != "" {
		region = "us-east-1"
	}
	options := []func(*config.LoadOptions) error{
		config.WithRetryer(func() aws.Retryer { return aws.NopRetryer{} }),
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
			t.MaxIdleConnsPerHost = t.MaxIdleConns
			pool.TuneTransport(t)
		})),
	}
	if region != "" {
		options = append(options, config.WithRegion(region))
	}
	if p := settings["profile"]; p != "" {
		options = append(options, config.WithSharedConfigProfile(p))
	}
	if key := settings["access_key"]; key != "" {
		if settings["secret_key"] == "" {
			return nil, fmt.Errorf(`setting "access_key" needs "secret_key": %w`, objstore.Invalid)
		}
		options = append(options, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(key, settings["secret_key"], settings["session_token"])))
	}
	if path := settings["ca_file"]; path != "" {
		pem, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("certificate authority: %w", err)
		}
		options = append(options, config.WithCustomCABundle(bytes.NewReader(pem)))
	}
	cfg, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("settings of S3: %w", err)
	}
	s := &Store{
		bucket: settings["bucket"], prefix: pool.Below(settings["prefix"]), storageClass: types.StorageClass(settings["storage_class"]), encryption: types.ServerSideEncryption(settings["sse"]),
	}
	s.Allowed = settings[pool.AllowVersioning] == "true"
	s.client = s3.NewFromConfig(cfg, func(o *s3.Options) {
		if e := settings["endpoint"]; e != "" {
			o.BaseEndpoint = aws.String(e)
			// Stores of others often lack the newer checksums; ours is in the body.
			o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
			o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
			o.HTTPSignerV4 = portableSigner{o.HTTPSignerV4}
		}
		o.HTTPClient = pool.Watched(o.HTTPClient.Do)
		o.Logger = logging.Nop{} // it would print a line for each ranged read, which has no checksum
		o.UsePathStyle = settings["path_style"] == "true"
	})
	return s, nil
}

func (s *Store) key(name string) *string { return aws.String(s.prefix + name) }

// fail gives an error of the SDK its kind.
func (s *Store) fail(what, name string, err error) error {
	var answer *smithyhttp.ResponseError
	var told smithy.APIError
	var code string
	if errors.As(err, &told) {
		code = told.ErrorCode()
	}
	switch {
	case code == "NoSuchBucket":
		err = &pool.MissingLocation{Setting: "bucket", Name: s.bucket}
	case code == "ExpiredToken" || code == "InvalidToken" || code == "TokenRefreshRequired": // these have status 400
		err = fmt.Errorf("%w: renew session_token: %w", objstore.NotPermitted, err)
	case code == "AuthorizationHeaderMalformed" || code == "PermanentRedirect":
		err = fmt.Errorf("%w: check \"region\" in the pool file: %w", objstore.Unavailable, err)
	case code == "InvalidObjectState":
		err = fmt.Errorf("%w: the object is archived; restore it at the provider, and remove any rule that archives objects: %w", objstore.NotPermitted, err)
	case what == "put" && overQuota(err):
		err = fmt.Errorf("%w: the bucket is over its quota: %w", objstore.NoSpace, err)
	case code == "AccessDenied" && what == "get":
		err = fmt.Errorf("%w: reads need s3:GetObject, and s3:ListBucket to recognize a missing object: %w", objstore.NotPermitted, err)
	case throttled(err):
		var after time.Duration
		if errors.As(err, &answer) {
			after = pool.RetryAfter(answer.HTTPResponse().Header)
		}
		err = &pool.Throttled{After: after, Err: err}
	case code == "RequestTimeTooSkewed": // the SDK has the time from the answer now
		err = fmt.Errorf("%w: this host's clock is wrong: %w", objstore.Unavailable, err)
	case errors.As(err, &answer) && answer.HTTPResponse() != nil:
		// Without an error document, the SDK derives the code NotFound from the status.
		missing := strings.HasPrefix(code, "NoSuch") || strings.HasPrefix(code, "ObjectLockConfigurationNotFound")
		err = pool.ResponseError(answer.HTTPStatusCode(), answer.HTTPResponse().Header, missing, err)
	default:
		err = fmt.Errorf("%w: %w", objstore.Unavailable, err)
	}
	return fmt.Errorf("%s %s: %w", what, name, err)
}

// Put implements pool.Store.
func (s *Store) Put(ctx context.Context, name string, data []byte) error {
	return s.put(ctx, name, data, nil)
}

// Create implements pool.Store.
func (s *Store) Create(ctx context.Context, name string, data []byte) error {
	return s.put(ctx, name, data, aws.String("*"))
}

func (s *Store) put(ctx context.Context, name string, data []byte, unless *string) error {
	var class types.StorageClass
	if pool.IsBody(name) {
		class = s.storageClass
	}
	sum := md5.Sum(data) // a bucket with Object Lock requires it
	out, err := s.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &s.bucket, Key: s.key(name), Body: bytes.NewReader(data), ContentLength: aws.Int64(int64(len(data))),
		StorageClass: class, ServerSideEncryption: s.encryption, IfNoneMatch: unless, ContentMD5: aws.String(base64.StdEncoding.EncodeToString(sum[:])),
	})
	if err == nil {
		s.noteUpload(ctx, out.VersionId)
		return nil
	}
	var answer *smithyhttp.ResponseError
	failed := s.fail("put", name, err)
	refused := errors.Is(failed, objstore.NotPermitted) || errors.Is(failed, objstore.NoSpace)
	if unless == nil || refused || !errors.As(err, &answer) {
		return failed
	}
	if status := answer.HTTPStatusCode(); status == http.StatusBadRequest || status == http.StatusNotImplemented {
		return fmt.Errorf("create %s: %w: %w", name, objstore.Unsupported, err)
	}
	return failed
}

// Get implements pool.Store.
func (s *Store) Get(ctx context.Context, name string, off int64, p []byte) error {
	return s.get(ctx, name, nil, off, p)
}

func (s *Store) get(ctx context.Context, name string, version *string, off int64, p []byte) error {
	out, err := s.client.GetObject(ctx, &s3.GetObjectInput{
		Bucket: &s.bucket, Key: s.key(name), VersionId: version, Range: aws.String(fmt.Sprintf("bytes=%d-%d", off, off+int64(len(p))-1)),
	})
	if err != nil {
		return s.fail("get", name, err)
	}
	defer out.Body.Close()
	if n := aws.ToInt64(out.ContentLength); n != int64(len(p)) {
		return fmt.Errorf("get %s: %d bytes at %d where %d were asked for: %w", name, n, off, len(p), objstore.Corrupt)
	}
	if _, err := io.ReadFull(out.Body, p); err != nil {
		return fmt.Errorf("get %s: the response body was truncated: %w: %w", name, objstore.Unavailable, err)
	}
	return nil
}

// Delete implements pool.Store.
func (s *Store) Delete(ctx context.Context, names []string) error {
	for batch := range slices.Chunk(names, deleteBatch) {
		if err := s.deleteBatch(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// deleteBatch deletes objects with one request, or singly if the provider rejects that.
func (s *Store) deleteBatch(ctx context.Context, names []string) error {
	list := make([]types.ObjectIdentifier, len(names))
	for i, name := range names {
		list[i].Key = s.key(name)
	}
	var body document
	out, err := s.client.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: &s.bucket, Delete: &types.Delete{Objects: list, Quiet: aws.Bool(true)}}, withContentMD5, body.capture)
	if requestRejected(err) {
		return pool.DeleteEach(ctx, names, func(ctx context.Context, name string) error {
			if _, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.bucket, Key: s.key(name)}); err != nil {
				return s.fail("delete", name, err)
			}
			return nil
		})
	}
	if err != nil {
		return s.fail("delete", plural.Count(len(names), "object", "objects"), err)
	}
	if len(bytes.TrimSpace(body)) > 0 && !body.is("DeleteResult", "DeleteObjectsResult", "DeleteObjectsOutput") {
		return fmt.Errorf(`delete %s: the response is not a result of S3; check "endpoint" and any proxy: %w`, plural.Count(len(names), "object", "objects"), objstore.Unavailable)
	}
	for _, e := range out.Errors {
		if aws.ToString(e.Code) != "NoSuchKey" {
			return deleteError(e)
		}
	}
	return nil
}

// deleteError is why one object of many was not removed.
func deleteError(e types.Error) error {
	kind := objstore.Unavailable
	if aws.ToString(e.Code) == "AccessDenied" {
		kind = objstore.NotPermitted
	}
	err := fmt.Errorf("delete %s: %w: %s: %s", aws.ToString(e.Key), kind, aws.ToString(e.Code), aws.ToString(e.Message))
	if aws.ToString(e.Code) == "SlowDown" {
		return &pool.Throttled{Err: err}
	}
	return err
}

// List implements pool.Store.
func (s *Store) List(ctx context.Context, from string) ([]pool.Object, string, error) {
	in := &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: &s.prefix, MaxKeys: pageSize(from)}
	if from != "" {
		in.ContinuationToken = &from
	}
	var body document
	page, err := s.client.ListObjectsV2(ctx, in, body.capture)
	if err != nil {
		return nil, "", s.fail("list", s.bucket, err)
	}
	if err := checkPage(in, page, body); err != nil {
		return nil, "", fmt.Errorf("list %s: %w", s.bucket, err)
	}
	list := make([]pool.Object, len(page.Contents))
	for i, o := range page.Contents {
		list[i] = s.object(o.Key, o.Size, o.LastModified, o.ETag)
	}
	return list, aws.ToString(page.NextContinuationToken), nil
}

func pageSize(from string) *int32 {
	if from == "" {
		return aws.Int32(firstPage)
	}
	return aws.Int32(laterPage)
}

func (s *Store) object(key *string, size *int64, modified *time.Time, etag *string) pool.Object {
	return pool.Object{Name: strings.TrimPrefix(aws.ToString(key), s.prefix), Size: aws.ToInt64(size), Modified: aws.ToTime(modified), Checksum: strings.Trim(aws.ToString(etag), `"`)}
}
