//go:build scale

package s3

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

var largeKeys = flag.Int("list-keys", 500_000, "number of keys in the large bucket")

const (
	smallKeys  = 5000
	listRounds = 31
)

// benchKey spreads keys evenly, so that key order is unrelated to inode order.
func benchKey(i int) string {
	hash := uint32(i) * 2654435761
	return fmt.Sprintf("%02x-%06x", hash>>24, hash&0xffffff)
}

// benchBucket is a flat, versioned bucket that anonymous clients may list.
type benchBucket struct {
	tenant
	name string
	keys int
}

// newBenchBucket uploads one empty object and clones its record to files created
// through the mount, which is much faster than uploading them all.
func newBenchBucket(u tenant, name string, keys int) *benchBucket {
	const record = "trusted.pillarbox.s3"
	u.makeBucket(name)
	u.allow(name, "*")
	u.must(u.put(name, benchKey(0), ""))
	first, value := filepath.Join(u.mount, name, benchKey(0)), make([]byte, 4096)
	n, err := unix.Getxattr(first, record, value)
	u.must(err)
	info, err := os.Stat(first)
	u.must(err)
	var g errgroup.Group
	g.SetLimit(4)
	for i := 1; i < keys; i++ {
		g.Go(func() error {
			path := filepath.Join(u.mount, name, benchKey(i))
			if err := unix.Mknod(path, unix.S_IFREG|0o600, 0); err != nil {
				return err
			}
			if err := unix.Setxattr(path, record, value[:n], 0); err != nil {
				return err
			}
			return os.Chtimes(path, info.ModTime(), info.ModTime())
		})
	}
	u.must(g.Wait())
	_, err = u.s3().PutBucketVersioning(u.t.Context(), &sdk.PutBucketVersioningInput{
		Bucket: &name, VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	u.must(err)
	return &benchBucket{u, name, keys}
}

// pageTime uploads a new key and then times one listing, which must return n items.
func (b *benchBucket) pageTime(query string, n int) time.Duration {
	b.must(b.put(b.name, benchKey(b.keys), ""))
	b.keys++
	url := fmt.Sprintf("http://%s/%s?%s&max-keys=%d", b.addr, b.name, query, n)
	req, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, url, nil)
	b.must(err)
	start := time.Now()
	res, err := http.DefaultClient.Do(req)
	b.must(err)
	body, err := io.ReadAll(res.Body)
	took := time.Since(start)
	b.must(err)
	b.must(res.Body.Close())
	if got := bytes.Count(body, []byte("<Key>")) + bytes.Count(body, []byte("<CommonPrefixes>")); got != n {
		b.t.Fatalf("%s returned %d items: %.300s", url, got, body)
	}
	return took
}

// TestBenchListings prints the table of S3 listings in docs/reference/performance.md.
func TestBenchListings(t *testing.T) {
	addr := harness.FreePort(t)
	node := harness.Start(t, harness.Options{Args: []string{"--s3", addr}})
	single := (&deployment{t, harness.Binary(t), node.Mount, addr, []string{"--data", node.Data}}).newTenant("alice")
	buckets := []*benchBucket{newBenchBucket(single, "small", smallKeys), newBenchBucket(single, "large", *largeKeys)}

	c, conf := harness.StartCluster(t), t.TempDir()+"/client"
	c.Join("a", conf)
	d := &deployment{t: t, bin: harness.Binary(t), where: []string{"--conf", c.Conf}}
	mount := harness.Start(t, harness.Options{Conf: conf})
	d.mount = mount.Mount
	d.startGateway(conf)
	buckets = append(buckets, newBenchBucket(d.newTenant("alice"), "small", smallKeys))

	rng := harness.Rand(t)
	t.Logf("| Page | %d keys | %d keys | Ratio | Cluster, %[1]d keys | Ratio |", smallKeys, *largeKeys)
	for _, row := range []struct {
		name, query string
		items       int
	}{
		{"1 key", "list-type=2&start-after=", 1},
		{"1,000 keys", "list-type=2&start-after=", 1000},
		{"1,000 keys, version 1", "marker=", 1000},
		{"50 common prefixes", "list-type=2&delimiter=-&start-after=", 50},
		{"1,000 versions", "versions&key-marker=", 1000},
	} {
		times := make([][]time.Duration, len(buckets))
		for range listRounds {
			query := fmt.Sprintf("%s%02x", row.query, rng.IntN(0xc0))
			for i, b := range buckets {
				times[i] = append(times[i], b.pageTime(query, row.items))
			}
		}
		ms := func(i int) float64 {
			slices.Sort(times[i])
			return times[i][listRounds/2].Seconds() * 1000
		}
		t.Logf("| %s | %.1f ms | %.1f ms | %.1f | %.1f ms | %.1f |", row.name, ms(0), ms(1), ms(1)/ms(0), ms(2), ms(2)/ms(0))
	}
}
