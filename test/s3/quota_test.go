package s3

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestAccountQuota limits a bucket, which is an account.
func TestAccountQuota(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	s.aws("s3", "mb", "s3://small")
	bucket := filepath.Join(s.node.Mount, "small")
	harness.Run(t, "quota", "set", bucket, "5MiB")
	file := s.write("f", random(3<<20))
	for i, fits := range []bool{true, false} {
		key := fmt.Sprint("object", i)
		_, err := s.client("/usr/bin/aws", "--endpoint-url", s.url(), "s3api", "put-object", "--bucket", "small", "--key", key, "--body", file)
		_, statErr := os.Stat(filepath.Join(bucket, key))
		if fits != (statErr == nil) || fits != (err == nil) || !fits && !strings.Contains(err.Error(), "QuotaExceeded") {
			t.Errorf("%s: put: %v; stat: %v", key, err, statErr)
		}
	}
}
