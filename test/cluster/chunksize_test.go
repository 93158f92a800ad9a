package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// lengths are those of a file's extents.
func (c *cluster) lengths(path string) (n []int) {
	c.t.Helper()
	for _, e := range c.extents(path) {
		n = append(n, e.Len)
	}
	return n
}

// chunked is a file of which a test knows what is in it.
type chunked struct {
	path string // below the mounts
	data []byte
	r    *rand.ChaCha8
}

// put writes random bytes through a mount, synced.
func (c *cluster) put(f *chunked, mount string, off, n int) {
	c.t.Helper()
	f.data = append(f.data, make([]byte, max(0, off+n-len(f.data)))...)
	f.r.Read(f.data[off : off+n])
	file, err := os.OpenFile(filepath.Join(mount, f.path), os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = file.WriteAt(f.data[off:off+n], int64(off))
	}
	if err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// TestChunkSize: pools cut what is written into chunks of their size, replicated and
// erasure-coded ones; when that changes, files have chunks of several sizes, which are
// read, written, moved and checked as all others.
func TestChunkSize(t *testing.T) {
	harness.Long(t)
	const quarter = 256 << 10
	c := newCluster(t, 3)
	c.healthy(3)
	here, d := c.mount("mx1")
	there, d2 := c.mount("mx2")
	c.refused("must be 64KiB", "pool", "create", "pair", "--chunk-size", "100K")
	c.run("pool", "create", "pair", "--size", "2", "--pgs", "16", "--chunk-size", "256K", "--conf", c.admin)
	c.run("pool", "create", "wide", "--type", "erasure", "--k", "2", "--m", "1", "--pgs", "16", "--chunk-size", "256K", "--conf", c.admin)
	c.refused("must be 64KiB", "pool", "set", "pair", "chunk_size", "8MiB")
	c.refused("no chunks", "pool", "set", "meta", "chunk_size", "1MiB")
	c.refused("create it on a mount first", "pool", "set", "/nowhere", "data")
	if out := c.run("pool", "get", "pair", "--conf", c.admin); !strings.Contains(out, "chunk_size: 256 KiB") {
		t.Errorf("pool get:\n%s", out)
	}
	if out := c.run("pool", "ls", "--format", "json", "--conf", c.admin); strings.Count(out, `"chunk_size": 262144`) != 2 || strings.Count(out, `"chunk_size": 4194304`) != 1 {
		t.Errorf("pool ls:\n%s", out)
	}
	// cut waits until a mount cuts what it writes into chunks of a size.
	cut := func(mount, pool string, size int) {
		t.Helper()
		probe := &chunked{path: pool + ".org/probe/probe", r: rand.NewChaCha8([32]byte{})}
		harness.Eventually(c.t, fmt.Sprintf("new chunks of %s have %d bytes", pool, size), func() bool {
			c.put(probe, mount, 0, 4<<20)
			list := c.extents(filepath.Join(mount, probe.path))
			return len(list) == 4<<20/size && list[0].Place.Pool == pool
		})
	}
	for i, pool := range []string{"pair", "wide"} {
		f := &chunked{path: pool + ".org/alice/file", r: rand.NewChaCha8([32]byte{byte(i)})}
		if err := os.MkdirAll(filepath.Join(here, pool+".org/probe"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(filepath.Join(here, pool+".org/alice"), 0o755); err != nil {
			t.Fatal(err)
		}
		c.run("pool", "set", "/"+pool+".org", pool, "--conf", c.admin)
		same := func(when string) {
			t.Helper()
			for _, mount := range []string{here, there} {
				b, err := os.ReadFile(filepath.Join(mount, f.path))
				if err != nil || !bytes.Equal(b, f.data) {
					t.Errorf("%s, %s on %s: %d bytes, want %d; %v", f.path, when, filepath.Base(mount), len(b), len(f.data), err)
				}
			}
		}
		cut(here, pool, quarter)
		c.put(f, here, 0, 7<<20)
		if got := c.lengths(filepath.Join(here, f.path)); !slices.Equal(got, slices.Repeat([]int{quarter}, 28)) {
			t.Errorf("%s: extents of %d bytes", pool, got)
		}
		same("written")

		c.run("pool", "set", pool, "chunk_size", "1M", "--conf", c.admin)
		cut(there, pool, 1<<20)
		before := c.extents(filepath.Join(here, f.path))
		c.put(f, there, 8<<20, 5<<20) // behind a hole
		same("appended to")
		want := append(slices.Repeat([]int{quarter}, 28), 1<<20, 1<<20, 1<<20, 1<<20, 1<<20)
		list := c.extents(filepath.Join(here, f.path))
		if got := c.lengths(filepath.Join(here, f.path)); !slices.Equal(got, want) || !slices.Equal(list[:28], before) {
			t.Errorf("%s: extents of %d bytes, want %d, and the first ones as they were", pool, got, want)
		}
		c.put(f, here, 3<<20+100_000, 500_000) // over small chunks
		c.put(f, there, 9<<20+1, 2<<20)        // and large ones
		same("rewritten")
		f.data = f.data[:10<<20+77]
		if err := os.Truncate(filepath.Join(here, f.path), int64(len(f.data))); err != nil {
			t.Fatal(err)
		}
		same("cut off")

		c.migrate("/"+pool+".org/alice", "data") // which has chunks of 4 MiB
		c.same(c.sums(here, f), "data")
		c.put(f, there, 2<<20, 300_000)
		same("moved")
		c.migrate("/"+pool+".org/alice", pool)
		c.same(c.sums(here, f), pool)
	}
	if out := c.asAdmin("scrub"); strings.Contains(out, "not be healed") {
		t.Error(out)
	}
	c.stop(d2)
	c.stop(d)
}

// sums is what files should hold, as c.same wants it.
func (c *cluster) sums(mount string, f *chunked) map[string][32]byte {
	return map[string][32]byte{filepath.Join(mount, f.path): sha256.Sum256(f.data)}
}

// TestChunkSizeS3: uploads in parts, copies and parts of objects, in small chunks.
func TestChunkSizeS3(t *testing.T) {
	harness.Long(t)
	c := clusterWithoutTrash(t, 3)
	c.healthy(3)
	c.run("pool", "set", "data", "chunk_size", "64K", "--conf", c.admin)
	var key struct {
		Access string `json:"access_key"`
		Secret string `json:"secret_key"`
	}
	if err := json.Unmarshal([]byte(c.run("s3", "user", "create", "--format", "json", "--conf", c.admin, "alice")), &key); err != nil {
		t.Fatal(err)
	}
	conf, addr := c.path("client.gw"), harness.FreePort(t)
	c.run("join", "--conf", conf, c.run("token", "create", "client", "client.gw", "--conf", c.admin))
	gw := c.start("s3.gw", "s3", "--conf", conf, "--addr", addr)
	aws := func(args ...string) error {
		cmd := exec.Command("/usr/bin/aws", append([]string{"--endpoint-url", "http://" + addr}, args...)...)
		cmd.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+key.Access, "AWS_SECRET_ACCESS_KEY="+key.Secret, "AWS_DEFAULT_REGION=us-east-1", "HOME="+c.dir)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("aws %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}
	harness.Eventually(c.t, "a bucket", func() bool { return aws("s3", "mb", "s3://bucket") == nil })
	mount, d := c.mount("mx1")

	data := make([]byte, 19<<20+5)
	rand.NewChaCha8([32]byte{1}).Read(data)
	if err := os.WriteFile(c.path("large"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(aws("s3", "cp", c.path("large"), "s3://bucket/large")) // in parts of 8 MiB
	must(aws("s3", "cp", "s3://bucket/large", "s3://bucket/copy"))
	must(aws("s3", "rm", "s3://bucket/large"))
	must(aws("s3", "cp", "s3://bucket/copy", c.path("got")))
	must(aws("s3api", "get-object", "--bucket", "bucket", "--key", "copy", "--range", "bytes=8388000-8589999", c.path("part")))
	for path, want := range map[string][]byte{
		c.path("got"): data, filepath.Join(mount, "bucket/copy"): data, c.path("part"): data[8_388_000:8_590_000],
	} {
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes, want %d; %v", path, len(got), len(want), err)
		}
	}
	list := c.lengths(filepath.Join(mount, "bucket/copy"))
	if n := len(data)/65536 + 1; len(list) != n || slices.Max(list) != 65536 {
		t.Errorf("%d extents of up to %d bytes, want %d", len(list), slices.Max(list), n)
	}
	f := &chunked{path: "bucket/copy", data: data, r: rand.NewChaCha8([32]byte{2})}
	c.put(f, mount, 16<<20-7, 1<<20) // over what parts and copy share
	must(aws("s3", "cp", "s3://bucket/copy", c.path("got")))
	if got, err := os.ReadFile(c.path("got")); err != nil || !bytes.Equal(got, f.data) {
		t.Errorf("rewritten: %d bytes, %v", len(got), err)
	}
	must(aws("s3", "rm", "s3://bucket/copy"))
	harness.Eventually(c.t, "the chunks go with the last object", func() bool { return c.poolUse()["data"] < 1<<20 })
	c.stop(gw)
	c.stop(d)
}

// TestChunkSizeOutside: encrypted bodies in somebody's bucket are cut, too, and a disk
// cache keeps of them what was read.
func TestChunkSizeOutside(t *testing.T) {
	harness.Long(t)
	c := newCluster(t, 3)
	c.healthy(3)
	bodies, settings := c.provider()
	config, keys, cache := c.path("cloud.json"), c.path("keys"), c.path("cache")
	if err := errors.Join(os.WriteFile(config, settings, 0o600), os.Mkdir(cache, 0o700)); err != nil {
		t.Fatal(err)
	}
	c.run("key", "create", "--key-file", keys)
	here, d := c.mount("mx1", "key-file="+keys, "encrypt", "pool=cloud="+config)
	there, d2 := c.mount("mx2", "key-file="+keys, "pool=cloud="+config, "cache-dir="+cache, "cache-free=1MiB")
	c.run("pool", "create", "cloud", "--type", "s3", "--config", config, "--chunk-size", "512K", "--conf", c.admin)
	c.run("pool", "set", "/", "cloud", "--conf", c.admin)
	if err := os.MkdirAll(filepath.Join(here, "example.org/alice"), 0o700); err != nil {
		t.Fatal(err)
	}
	f := &chunked{path: "example.org/alice/file", r: rand.NewChaCha8([32]byte{})}
	harness.Eventually(c.t, "bodies go to the bucket", func() bool {
		c.put(f, here, 0, 6<<20)
		return c.pooled(filepath.Join(here, f.path))["cloud"] == 12
	})
	harness.Eventually(c.t, "one object for each chunk is there", func() bool { return objects(t, bodies) == 12 })
	part := make([]byte, 1000)
	file, err := os.Open(filepath.Join(there, f.path))
	if err == nil {
		_, err = file.ReadAt(part, 5<<20)
	}
	if err != nil || !bytes.Equal(part, f.data[5<<20:][:1000]) {
		t.Errorf("a part is read otherwise: %v", err)
	}
	file.Close()
	c.put(f, there, 3<<20+5, 700_000)
	for _, mount := range []string{here, there} {
		if b, err := os.ReadFile(filepath.Join(mount, f.path)); err != nil || !bytes.Equal(b, f.data) {
			t.Errorf("%s: %d bytes, %v", filepath.Base(mount), len(b), err)
		}
	}
	c.run("verify", "--conf", c.admin, "--key-file", keys, "--pool", "cloud="+config, "cloud")
	c.stop(d2)
	c.stop(d)
}
