package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sys/unix"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
	"pillarbox/test/harness"
)

const aes256 = types.ServerSideEncryptionAes256

// sseObject is an object whose body repeats a text that no other object contains.
type sseObject struct {
	bucket, key string
	size        int
}

// sseObjects returns one object for each extent kind of an unencrypted bucket.
func sseObjects(bucket string) []sseObject {
	return []sseObject{{bucket, "inline", 200}, {bucket, "resident", 20_000}, {bucket, "pooled", objstore.ChunkSize + 200_000}}
}

func (o sseObject) text() []byte {
	return fmt.Appendf(nil, "%x", sha256.Sum256([]byte(o.bucket+"/"+o.key)))
}

func (o sseObject) body() []byte { return bytes.Repeat(o.text(), o.size/len(o.text())) }

// sseGateway is a client of one gateway.
type sseGateway struct {
	*s3.Client
	t *testing.T
}

func (c *cluster) sseGateway(name string, key monapi.S3Key, args ...string) sseGateway {
	conf, addr := c.path(name), harness.FreePort(c.t)
	c.run("join", "--conf", conf, c.run("token", "create", "client", name, "--conf", c.admin))
	c.start(name, append([]string{"s3", "--conf", conf, "--addr", addr}, args...)...)
	c.wantLogin(addr, key)
	return newSSEGateway(c.t, addr, key)
}

func newSSEGateway(t *testing.T, addr string, key monapi.S3Key) sseGateway {
	return sseGateway{t: t, Client: s3.New(s3.Options{
		BaseEndpoint: aws.String("http://" + addr), Region: "us-east-1", UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(key.Access, key.Secret, ""),
	})}
}

func (g sseGateway) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g sseGateway) refused(call string, err error, texts ...string) {
	g.t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			g.t.Errorf("%s: %v, want an error with %q", call, err, text)
		}
	}
}

func (g sseGateway) create(bucket string) {
	g.t.Helper()
	_, err := g.CreateBucket(g.t.Context(), &s3.CreateBucketInput{Bucket: &bucket})
	g.must(err)
}

func (g sseGateway) put(o sseObject, ask types.ServerSideEncryption) (*s3.PutObjectOutput, error) {
	return g.PutObject(g.t.Context(), &s3.PutObjectInput{Bucket: &o.bucket, Key: &o.key, Body: bytes.NewReader(o.body()), ServerSideEncryption: ask})
}

// roundTrip uploads and reads an object. Both responses must report the encryption that was requested.
func (g sseGateway) roundTrip(o sseObject, ask types.ServerSideEncryption) {
	g.t.Helper()
	put, err := g.put(o, ask)
	g.must(err)
	get, err := g.GetObject(g.t.Context(), &s3.GetObjectInput{Bucket: &o.bucket, Key: &o.key})
	g.must(err)
	got, err := io.ReadAll(get.Body)
	g.must(err)
	g.must(get.Body.Close())
	if !bytes.Equal(got, o.body()) {
		g.t.Errorf("%v: the download differs from the upload", o)
	}
	if put.ServerSideEncryption != ask || get.ServerSideEncryption != ask {
		g.t.Errorf("%v: PUT reports encryption %q and GET %q, want %q", o, put.ServerSideEncryption, get.ServerSideEncryption, ask)
	}
}

func (g sseGateway) configure(bucket string) error {
	_, err := g.PutBucketEncryption(g.t.Context(), &s3.PutBucketEncryptionInput{
		Bucket: &bucket, ServerSideEncryptionConfiguration: &types.ServerSideEncryptionConfiguration{
			Rules: []types.ServerSideEncryptionRule{{ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: aes256}}},
		},
	})
	return err
}

// wantRefusals checks that each request for encryption fails with advice, and creates no object.
func (g sseGateway) wantRefusals(o sseObject) {
	g.t.Helper()
	const advice = "mounts the store with --key-file and --encrypt, and starts each separate gateway with --key-file"
	ctx := g.t.Context()
	_, err := g.put(o, aes256)
	g.refused("PutObject", err, "NotImplemented", advice)
	_, err = g.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &o.bucket, Key: &o.key, ServerSideEncryption: aes256})
	g.refused("CreateMultipartUpload", err, "NotImplemented", advice)
	_, err = g.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &o.bucket, Key: &o.key})
	g.refused("HeadObject after refused uploads", err, "NotFound")
	g.refused("PutBucketEncryption", g.configure(o.bucket), "NotImplemented", advice)
	_, err = g.DeleteBucketEncryption(ctx, &s3.DeleteBucketEncryptionInput{Bucket: &o.bucket})
	g.refused("DeleteBucketEncryption", err, "NotImplemented", advice)
	_, err = g.GetBucketEncryption(ctx, &s3.GetBucketEncryptionInput{Bucket: &o.bucket})
	g.refused("GetBucketEncryption", err, "ServerSideEncryptionConfigurationNotFoundError", advice)
}

// wantEncryptedBucket checks that the bucket calls succeed and leave the bucket encrypted.
func (g sseGateway) wantEncryptedBucket(bucket string) {
	g.t.Helper()
	g.must(g.configure(bucket))
	_, err := g.DeleteBucketEncryption(g.t.Context(), &s3.DeleteBucketEncryptionInput{Bucket: &bucket})
	g.must(err)
	res, err := g.GetBucketEncryption(g.t.Context(), &s3.GetBucketEncryptionInput{Bucket: &bucket})
	g.must(err)
	if rules := res.ServerSideEncryptionConfiguration.Rules; len(rules) != 1 || rules[0].ApplyServerSideEncryptionByDefault.SSEAlgorithm != aes256 {
		g.t.Errorf("GetBucketEncryption: %+v, want one rule with AES256", rules)
	}
}

// plainTextOnOSDs maps each object whose plain text is in an OSD directory to a file that contains it.
func (c *cluster) plainTextOnOSDs(osds int, objects []sseObject) map[sseObject]string {
	c.t.Helper()
	found := map[sseObject]string{}
	for i := range osds {
		dir := c.path(fmt.Sprint("osd.", i))
		files := os.DirFS(dir)
		err := fs.WalkDir(files, ".", func(path string, e fs.DirEntry, err error) error {
			if err != nil || !e.Type().IsRegular() {
				return err
			}
			stored, err := fs.ReadFile(files, path)
			stored = harness.Searchable(c.t, stored)
			for _, o := range objects {
				if bytes.Contains(stored, o.text()) {
					found[o] = filepath.Join(dir, path)
				}
			}
			return err
		})
		if err != nil {
			c.t.Fatal(err)
		}
	}
	return found
}

// TestServerSideEncryption checks that gateways claim encryption only where the OSDs store ciphertext.
func TestServerSideEncryption(t *testing.T) {
	harness.Long(t)
	const osds = 3
	c := newCluster(t, osds)
	c.healthy(osds)
	keys := c.path("keys")
	c.run("key", "create", "--key-file", keys)
	var user monapi.S3Key
	if err := json.Unmarshal([]byte(c.run("s3", "user", "create", "--format", "json", "--conf", c.admin, "alice")), &user); err != nil {
		t.Fatal(err)
	}
	keyless, keyed := c.sseGateway("client.keyless", user), c.sseGateway("client.keyed", user, "--key-file", keys)
	plain, encrypted := sseObjects("plain"), sseObjects("encrypted")
	refused, withoutKey := sseObject{"plain", "refused", 20_000}, sseObject{"encrypted", "without-key", 20_000}

	// A key file alone does not enable encryption.
	keyed.create("plain")
	keyless.wantRefusals(refused)
	keyed.wantRefusals(refused)

	// The commands would wait for the gateway without a key file.
	point, _ := c.mount("mx1", "key-file="+keys)
	succeeds(t, unix.Setxattr(point, seal.PolicyAttr, []byte("1"), 0))
	keyed.create("encrypted")
	keyed.wantEncryptedBucket("encrypted")
	for _, o := range encrypted {
		keyed.roundTrip(o, aes256)
	}
	_, err := keyless.put(withoutKey, aes256)
	keyless.refused("PutObject on a gateway without the key", err, "AccessDenied")

	// The older bucket gets no key while a gateway has no key file.
	keyed.wantRefusals(refused)
	for _, o := range plain {
		keyed.roundTrip(o, "")
	}

	secret := append([]sseObject{refused, withoutKey}, encrypted...)
	// Killed OSDs keep their WAL, and move no data during the search.
	for _, d := range c.all {
		if strings.HasPrefix(d.name, "osd.") {
			d.Kill()
		}
	}
	found := c.plainTextOnOSDs(osds, slices.Concat(plain, secret))
	for _, o := range secret {
		if path, ok := found[o]; ok {
			t.Errorf("%s contains the plain text of %v", path, o)
		}
	}
	for _, o := range plain {
		if _, ok := found[o]; !ok {
			t.Errorf("the search misses the unencrypted object %v", o)
		}
	}
}
