package s3

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestParallelUploadsOverHTTP2 gives the clients no second attempt.
func TestParallelUploadsOverHTTP2(t *testing.T) {
	const files = 120
	s := &site{t: t, dir: t.TempDir()}
	run := func(name string, args ...string) string {
		t.Helper()
		out, err := s.client(name, args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	cert, key := filepath.Join(s.dir, "cert"), filepath.Join(s.dir, "key")
	run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", cert)
	s = newSite(t, "--s3-tls-cert", cert, "--s3-tls-key", key)
	if err := os.Mkdir(filepath.Join(s.dir, "files"), 0o700); err != nil {
		t.Fatal(err)
	}
	for i := range files {
		s.write(fmt.Sprint("files/", i+1), random(200_000+i))
	}
	rclone := func(args ...string) {
		t.Helper()
		run("rclone", append(args, "--s3-endpoint", "https://"+s.addr, "--ca-cert", cert, "--retries", "1", "--low-level-retries", "1")...)
	}
	rclone("copy", "--transfers", "32", "files", "pb:photos/rclone")
	rclone("check", "--download", "--checkers", "32", "files", "pb:photos/rclone")

	config := s.write("curlrc", fmt.Appendf(nil, "user = %q\n", s.access+":"+s.secret))
	got := run("curl", "-sS", "--parallel", "--config", config, "--cacert", cert, "--aws-sigv4", "aws:amz:us-east-1:s3",
		"-H", "x-amz-content-sha256:UNSIGNED-PAYLOAD", "-w", "%{http_version} %{http_code}\n",
		"-T", fmt.Sprintf("files/[1-%d]", files), "https://"+s.addr+"/photos/curl/")
	if got != strings.Repeat("2 200\n", files) {
		t.Fatalf("the HTTP versions and status codes of curl:\n%s", got)
	}
	rclone("check", "--download", "files", "pb:photos/curl")
}
