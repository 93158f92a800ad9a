package s3

import (
	"os"
	"testing"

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
