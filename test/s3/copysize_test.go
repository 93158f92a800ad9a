package s3

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCopyOfHugeSource(t *testing.T) {
	s := newSite(t)
	s.aws("s3", "mb", "s3://copies")
	file := filepath.Join(s.node.Mount, "copies/sparse")
	s.check(errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 5<<30+1)))
	target := func(operation string, more ...string) []string {
		return append([]string{"s3api", operation, "--bucket", "copies", "--key", "copy"}, more...)
	}
	s.refused("InvalidRequest", target("copy-object", "--copy-source", "copies/sparse")...)
	upload := s.aws(target("create-multipart-upload", "--query", "UploadId", "--output", "text")...)
	part := target("upload-part-copy", "--copy-source", "copies/sparse", "--upload-id", upload, "--part-number", "1")
	s.refused("InvalidRequest", part...)
	s.aws(append(part, "--copy-source-range", "bytes=5368709000-5368709120")...)
}
