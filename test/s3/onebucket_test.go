package s3

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
)

// checkGatewaysAgree writes through each gateway in turn, and reads through the other.
func checkGatewaysAgree(a, b tenant) {
	const key = "alice/mailboxes/inbox/1"
	a.must(a.put("mail", "alice/mailboxes/inbox/stays", "stays"))
	for _, size := range []int{0, 100, 8 << 10, 64 << 10, 64<<10 + 1} {
		b.cannotRead("mail", key)
		for _, text := range []string{"x", "y"} {
			a.must(a.put("mail", key, strings.Repeat(text, size)))
			b.reads("mail", key, strings.Repeat(text, size))
			a.reads("mail", key, strings.Repeat(text, size))
			a, b = b, a
		}
		_, err := a.s3().PutObject(a.t.Context(), &awss3.PutObjectInput{Bucket: new("mail"), Key: new(key), IfNoneMatch: new("*")})
		a.fails("a second creation", err, "PreconditionFailed")
		a.must(a.remove("mail", key))
		a.cannotRead("mail", key)
		b.equal("keys", b.list("mail", ""), "alice/mailboxes/inbox/stays")
	}

	// A key below an object is stored elsewhere, and must not get a second file once its path is free.
	a.must(a.put("mail", "bob", "file"))
	a.must(a.put("mail", "bob/1", "old"))
	b.must(b.remove("mail", "bob"))
	b.must(b.put("mail", "bob/2", "directory"))
	b.must(b.put("mail", "bob/1", "new"))
	a.reads("mail", "bob/1", "new")
	for _, key := range []string{"bob/1", "bob/2", "alice/mailboxes/inbox/stays"} {
		a.must(a.remove("mail", key))
	}
	b.equal("keys and directories", b.list("mail", "/"))

	deny := `{"Statement":[{"Effect":"Deny","Principal":"*","Action":["s3:PutObject","s3:GetObject","s3:DeleteObject"],"Resource":"arn:aws:s3:::mail/*"}]}`
	b.must(b.put("mail", "k", "before"))
	_, err := a.s3().PutBucketPolicy(a.t.Context(), &awss3.PutBucketPolicyInput{Bucket: new("mail"), Policy: &deny})
	a.must(err)
	b.fails("an upload after a new policy", b.put("mail", "k", "denied"), "AccessDenied")
	b.fails("a deletion after a new policy", b.remove("mail", "k"), "AccessDenied")
	b.cannotRead("mail", "k")
	_, err = a.s3().DeleteBucketPolicy(a.t.Context(), &awss3.DeleteBucketPolicyInput{Bucket: new("mail")})
	a.must(err)
	b.reads("mail", "k", "before")
	b.must(b.remove("mail", "k"))
}

func chunkBytes(c *mailCluster, osd int) (n int64) {
	c.must(filepath.WalkDir(c.osdDir(osd)+"/osd/chunks", func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := e.Info(); err == nil { // compaction may have removed it
			n += info.Size()
		}
		return nil
	}))
	return n
}

// checkSpreads uploads 24 MB, and waits until their packs are in the data pool.
func checkSpreads(c *mailCluster) {
	const objects = 400
	body := func(i int) string { return string(random(60_000 + i)) }
	each := func(fn func(u tenant, key string, i int) error) {
		var g errgroup.Group
		g.SetLimit(4)
		for i := range objects {
			g.Go(func() error { return fn(c.gateways[i%len(c.gateways)], fmt.Sprintf("user%d/inbox/%d", i%5, i), i) })
		}
		c.must(g.Wait())
	}
	each(func(u tenant, key string, i int) error { return u.put("mail", key, body(i)) })
	c.awaitSpread()
	each(func(u tenant, key string, i int) error {
		got, err := u.get("mail", key)
		if err == nil && got != body(i) {
			return fmt.Errorf("%s has other contents", key)
		}
		return err
	})
}

func TestOneBucketBehindTwoGateways(t *testing.T) {
	bin := harness.Binary(t)
	c := startMailCluster(t, bin, 4)
	checkGatewaysAgree(c.addGateway(bin), c.addGateway(bin))
	checkSpreads(c)
}

func TestOneEncryptedBucket(t *testing.T) {
	harness.Long(t)
	bin := harness.Binary(t)
	c, keys := startMailCluster(t, bin, 4), filepath.Join(t.TempDir(), "keys")
	harness.Run(t, "key", "create", "--key-file", keys)
	harness.Start(t, harness.Options{Conf: c.join("mount"), Args: []string{"--key-file", keys, "--encrypt"}}).Term()
	a := c.addGateway(bin, "--key-file", keys)
	checkGatewaysAgree(a, c.addGateway(bin, "--key-file", keys))
	const secret = "only a gateway may read this text"
	a.must(a.put("mail", "secret", secret))
	checkSpreads(c)
	c.must(filepath.WalkDir(c.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || !strings.Contains(path, "/wal/") {
			return nil // the OSDs remove files all the time
		}
		if data, _ := os.ReadFile(path); strings.Contains(string(data), secret) {
			t.Errorf("%s has the plain text", path)
		}
		return nil
	}))
}

// The leaders of the last release know neither change of a small object.
func TestUpgradeOneBucket(t *testing.T) {
	harness.Long(t)
	old := harness.ReleasedBinary(t, harness.NewestRelease())
	c := startMailCluster(t, old, 3)
	checkGatewaysAgree(c.addGateway(old), c.addGateway(harness.Binary(t)))
	c = startMailCluster(t, harness.Binary(t), 3)
	checkGatewaysAgree(c.addGateway(old), c.addGateway(harness.Binary(t)))
}

// One request must not store or remove what the ordinary steps protect.
func TestSmallObjectsSpareMail(t *testing.T) {
	onBothModes(t, func(d *deployment) {
		u := d.newTenant("alice")
		u.makeBucket("plain")
		u.makeBucket("dotted.example")
		d.sh(`for b in plain dotted.example; do mkdir -p $b/box/cur $b/box/new $b/box/other $b/dbox/mailboxes $b/dbox/storage $b/named/Maildir
				echo mail >$b/box/cur/1; printf 'From a Mon Jan  1 00:00:00 2024\n' >$b/mbox; done
			mkdir -p dotted.example/home/mail/cur dotted.example/home/mail/tmp dotted.example/free`)
		for _, bucket := range []string{"plain", "dotted.example"} {
			for _, key := range []string{"box/cur/1", "box/cur/2", "box/other/1", "box/1", "dbox/storage/m.1", "named/Maildir/1", "mbox"} {
				d.fails("put "+bucket+"/"+key, u.put(bucket, key, "x"), "AccessDenied")
				d.fails("put more in "+bucket+"/"+key, u.put(bucket, key, strings.Repeat("x", 100_000)), "AccessDenied")
				d.must(u.remove(bucket, key))
			}
			d.must(u.put(bucket, "beside", "x"))
			d.equal("mail in "+bucket, strings.Fields(d.sh("cd "+bucket+"; cat box/cur/*; head -c 4 mbox")), "mail", "From")
		}
		for _, key := range []string{"home/1", "free/.forward"} {
			d.fails("put "+key, u.put("dotted.example", key, "x"), "AccessDenied")
		}
	})
}
