package s3

import (
	"os"
	"os/exec"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestHold replaces and deletes held messages through S3.
func TestHold(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	domain := s.node.Mount + "/example.org"
	dir := domain + "/bob/Maildir/new"
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s.pillarbox("s3", "grant", "--data", s.node.Data, "example.org", "alice", "write")
	harness.NoTrash(t, s.node.Mount)
	harness.Run(t, "hold", "set", "--keep", "1y", domain)
	harness.Eventually(t, "the grant", func() bool {
		_, err := s.client("/usr/bin/aws", "--endpoint-url", s.url(), "s3", "ls", "s3://example.org")
		return err == nil
	})
	const object = "s3://example.org/bob/Maildir/new/message"
	versions := [][]byte{random(100), random(9 << 20)} // the second is a multipart upload
	for _, body := range versions {
		s.aws("s3", "cp", s.write("m", body), object)
		harness.WantImmutable(t, dir+"/*", 1)
	}
	s.aws("s3", "rm", object)
	harness.WantImmutable(t, dir+"/*", 0)
	harness.WantExport(t, dir, versions)
}

// A mail server with an S3 back end may store a message under any key.
func TestHoldOnBucket(t *testing.T) {
	addr := harness.FreePort(t)
	node := harness.Start(t, harness.Options{Args: []string{"--s3", addr}})
	u := (&deployment{t, harness.Binary(t), node.Mount, addr, []string{"--data", node.Data}}).newTenant("dovecot")
	u.makeBucket("mail")
	harness.NoTrash(t, node.Mount)
	versions := [][]byte{random(1000), random(2000), random(100_000), random(5 << 20), random(3000)}
	u.must(u.put("mail", "tmp/1", string(versions[0])))
	harness.Run(t, "hold", "set", "--keep", "1y", node.Mount+"/mail")
	file := node.Mount + "/mail/tmp/1"
	for _, body := range versions[1:] {
		harness.WantImmutable(t, file, 1)
		u.must(u.put("mail", "tmp/1", string(body)))
	}
	for _, script := range []string{"echo lost > $0", "echo lost | dd of=$0 conv=notrunc,fsync", "setfattr -x " + objstore.S3ObjectAttr + " $0 || exit 0; echo lost > $0"} {
		if out, err := exec.Command("sh", "-c", script, file).CombinedOutput(); err == nil {
			t.Errorf("%q succeeds on a held object: %s", script, out)
		}
	}
	u.must(u.remove("mail", "tmp/1"))
	harness.WantExport(t, node.Mount+"/mail", versions)
	_, err := u.s3().DeleteBucket(t.Context(), &awss3.DeleteBucketInput{Bucket: new("mail")})
	u.fails("the removal of a held bucket", err, "AccessDenied")
}
