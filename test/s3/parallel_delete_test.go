package s3

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"pillarbox/test/harness"
)

// versionedBucket is a bucket with versioning, reached through one or more gateways.
// Its clients never retry.
type versionedBucket struct {
	t       *testing.T
	name    *string
	clients []*sdk.Client
}

func newVersionedBucket(t *testing.T, access, secret string, addrs ...string) *versionedBucket {
	t.Helper()
	b := &versionedBucket{t: t, name: aws.String("versions")}
	for _, addr := range addrs {
		b.clients = append(b.clients, sdk.New(sdk.Options{
			BaseEndpoint: aws.String("http://" + addr), Region: "us-east-1", UsePathStyle: true, Retryer: aws.NopRetryer{},
			Credentials: credentials.NewStaticCredentialsProvider(access, secret, ""),
		}))
	}
	_, err := b.client(0).CreateBucket(t.Context(), &sdk.CreateBucketInput{Bucket: b.name})
	b.must(err)
	_, err = b.client(0).PutBucketVersioning(t.Context(), &sdk.PutBucketVersioningInput{
		Bucket: b.name, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	b.must(err)
	return b
}

func (b *versionedBucket) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *versionedBucket) client(i int) *sdk.Client { return b.clients[i%len(b.clients)] }

// add puts a version or a delete marker and returns its ID.
func (b *versionedBucket) add(via int, key string, marker bool) (string, error) {
	if marker {
		out, err := b.client(via).DeleteObject(b.t.Context(), &sdk.DeleteObjectInput{Bucket: b.name, Key: &key})
		if err != nil {
			return "", err
		}
		return *out.VersionId, nil
	}
	out, err := b.client(via).PutObject(b.t.Context(), &sdk.PutObjectInput{Bucket: b.name, Key: &key, Body: strings.NewReader(key)})
	if err != nil {
		return "", err
	}
	return *out.VersionId, nil
}

// fill adds n versions, oldest first. The one at index marker is a delete marker.
func (b *versionedBucket) fill(key string, n, marker int) (ids []string) {
	for i := range n {
		id, err := b.add(i, key, i == marker)
		b.must(err)
		ids = append(ids, id)
	}
	return ids
}

func (b *versionedBucket) remove(via int, key, id string, bulk bool) error {
	if !bulk {
		_, err := b.client(via).DeleteObject(b.t.Context(), &sdk.DeleteObjectInput{Bucket: b.name, Key: &key, VersionId: &id})
		return err
	}
	out, err := b.client(via).DeleteObjects(b.t.Context(), &sdk.DeleteObjectsInput{
		Bucket: b.name, Delete: &types.Delete{Objects: []types.ObjectIdentifier{{Key: &key, VersionId: &id}}},
	})
	if err == nil && len(out.Errors) > 0 {
		err = errors.New(*out.Errors[0].Code)
	}
	return err
}

// served returns the version that GET serves, or "" for 404.
func (b *versionedBucket) served(via int, key string, id *string) (string, error) {
	out, err := b.client(via).GetObject(b.t.Context(), &sdk.GetObjectInput{Bucket: b.name, Key: &key, VersionId: id})
	var status interface{ HTTPStatusCode() int }
	if errors.As(err, &status) && status.HTTPStatusCode() == http.StatusNotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(out.Body)
	if err == nil && string(body) != key {
		err = fmt.Errorf("%s has the body %q", key, body)
	}
	return *out.VersionId, errors.Join(err, out.Body.Close())
}

// expect checks that key has exactly these versions and markers, and that GET serves the latest.
func (b *versionedBucket) expect(via int, key string, want ...string) {
	b.t.Helper()
	out, err := b.client(via).ListObjectVersions(b.t.Context(), &sdk.ListObjectVersionsInput{Bucket: b.name, Prefix: &key})
	b.must(err)
	var got []string
	latest := ""
	for _, v := range out.Versions {
		got = append(got, *v.VersionId)
		if *v.IsLatest {
			latest = *v.VersionId
		}
	}
	for _, m := range out.DeleteMarkers {
		got = append(got, *m.VersionId)
	}
	slices.Sort(got)
	if want = slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		b.t.Errorf("%s has the versions %v, want %v", key, got, want)
	}
	id, err := b.served(via, key, nil)
	if err != nil || id != latest || id != "" && !slices.Contains(want, id) {
		b.t.Errorf("GET %s serves %q (%v); the latest is %q of %v", key, id, err, latest, want)
	}
}

// race deletes five versions of each key in parallel. Depending on the key, a marker is
// among them, an older version survives and is read, or a PUT and a DELETE run alongside.
func (b *versionedBucket) race(keys int) {
	for k := range keys {
		key := fmt.Sprintf("d%d/%03d", k%2, k)
		ids := b.fill(key, 5+k%2, 1+k%7)
		keep, added := slices.Clone(ids[:k%2]), make([]string, k%3)
		var wg sync.WaitGroup
		for i, id := range ids[k%2:] {
			wg.Go(func() {
				if err := b.remove(i, key, id, (i+k)%4 == 0); err != nil {
					b.t.Errorf("delete %s %s: %v", key, id, err)
				} else if got, err := b.served(i+1, key, &id); err != nil || got != "" {
					b.t.Errorf("%s: deleted version %s is served as %q (%v)", key, id, got, err)
				}
				for _, kept := range keep {
					if got, err := b.served(i, key, &kept); err != nil || got != kept {
						b.t.Errorf("%s: version %s is served as %q (%v)", key, kept, got, err)
					}
				}
			})
		}
		for i := range added {
			wg.Go(func() {
				var err error
				if added[i], err = b.add(i, key, i == 1); err != nil {
					b.t.Errorf("add to %s: %v", key, err)
				}
			})
		}
		wg.Wait()
		b.expect(k, key, append(keep, added...)...)
	}
}

func TestParallelVersionDeletes(t *testing.T) {
	s := newSite(t)
	b := newVersionedBucket(t, s.access, s.secret, s.addr)
	b.race(harness.Scale(42, harness.Soak(168, 420)))

	// An acknowledged delete survives a crash.
	ids := b.fill("crash", 2, -1)
	b.must(b.remove(0, "crash", ids[1], false))
	s.node.Kill9()
	s.node.Restart()
	harness.Eventually(t, "the gateway answers", func() bool { _, err := b.served(0, "crash", nil); return err == nil })
	b.expect(0, "crash", ids[0])
}

func TestParallelVersionDeletesOnCluster(t *testing.T) {
	harness.Long(t)
	c := harness.StartCluster(t)
	var user struct {
		Access string `json:"access_key"`
		Secret string `json:"secret_key"`
	}
	if err := json.Unmarshal([]byte(harness.Run(t, "s3", "user", "create", "--format", "json", "--conf", c.Conf, "alice")), &user); err != nil {
		t.Fatal(err)
	}
	var addrs []string
	var gateways []*harness.Process
	for _, name := range []string{"gw1", "gw2"} {
		conf, addr := filepath.Join(t.TempDir(), name), harness.FreePort(t)
		c.Join(name, conf)
		p := harness.Daemon(t, exec.Command(harness.Binary(t), "s3", "--conf", conf, "--addr", addr))
		p.Await(name+" is ready", func() bool {
			res, err := http.Get("http://" + addr + "/healthz")
			return err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK
		})
		addrs, gateways = append(addrs, addr), append(gateways, p)
	}
	b := newVersionedBucket(t, user.Access, user.Secret, addrs...)
	b.race(harness.Scale(10, harness.Soak(42, 210)))

	// Kill a gateway while it has deletes in progress. The other one finishes the job.
	ids := b.fill("killed", 12, 6)
	acked := make([]bool, len(ids))
	first, done := context.WithCancel(t.Context())
	defer done()
	var wg sync.WaitGroup
	for i := 1; i < len(ids); i++ {
		wg.Go(func() {
			acked[i] = b.remove(0, "killed", ids[i], false) == nil
			done()
		})
	}
	<-first.Done()
	gateways[0].Kill()
	wg.Wait()
	for i := 1; i < len(ids); i++ {
		if !acked[i] {
			harness.Eventually(t, "the other gateway deletes", func() bool { return b.remove(1, "killed", ids[i], false) == nil })
		}
	}
	b.expect(1, "killed", ids[0])
}
