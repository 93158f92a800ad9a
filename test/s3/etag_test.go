package s3

import (
	"crypto/md5"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestListingReadsNoFile(t *testing.T) {
	const bucket = "etags"
	s := newSite(t)
	s.aws("s3", "mb", "s3://"+bucket)
	dir := filepath.Join(s.node.Mount, bucket)
	if err := errors.Join(os.WriteFile(dir+"/small", []byte("text"), 0o600), os.WriteFile(dir+"/sparse", nil, 0o600), os.Truncate(dir+"/sparse", 1<<50)); err != nil {
		t.Fatal(err)
	}
	listed := func() []string {
		return regexp.MustCompile(`[0-9a-f]{32}(-1)?`).FindAllString(s.aws("s3api", "list-objects-v2", "--bucket", bucket, "--query", "Contents[].ETag"), -1)
	}
	before, sum := listed(), fmt.Sprintf("%x", md5.Sum([]byte("text")))
	if len(before) != 2 || len(before[0]) == len(sum) {
		t.Fatalf("the first listing has the ETags %q", before)
	}
	for key, want := range map[string][2]string{"small": {before[0], sum}, "sparse": {before[1], before[1]}} {
		if got := s.aws("s3api", "head-object", "--bucket", bucket, "--key", key, "--if-match", want[0], "--query", "ETag", "--output", "text"); got != `"`+want[1]+`"` {
			t.Errorf("%s has the ETag %s, want %s", key, got, want[1])
		}
	}
	if after := listed(); len(after) != 2 || after[0] != sum || after[1] != before[1] {
		t.Errorf("the listing has the ETags %q after %q", after, before)
	}
}

func TestRewriteWithOldTimeChangesETag(t *testing.T) {
	s := newSite(t)
	s.aws("s3", "mb", "s3://etags")
	file, date := filepath.Join(s.node.Mount, "etags/file"), time.Unix(1e9, 0)
	for _, text := range []string{"aaaa", "bbbb"} {
		if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), os.Chtimes(file, date, date)); err != nil {
			t.Fatal(err)
		}
		got := s.aws("s3api", "head-object", "--bucket", "etags", "--key", "file", "--query", "ETag", "--output", "text")
		if want := fmt.Sprintf(`"%x"`, md5.Sum([]byte(text))); got != want {
			t.Errorf("%q has the ETag %s, want %s", text, got, want)
		}
	}
}

func TestRewriteOfUploadChangesETag(t *testing.T) {
	s := newSite(t)
	s.aws("s3", "mb", "s3://etags")
	for text, change := range map[string]func(*os.File) error{
		"bbaa":    func(f *os.File) error { _, err := f.WriteString("bb"); return err },
		"aaa\x00": func(f *os.File) error { return errors.Join(f.Truncate(3), f.Truncate(4)) },
		"\x00aaa": func(f *os.File) error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 1)
		},
	} {
		s.aws("s3", "cp", s.write("upload", []byte("aaaa")), "s3://etags/file", "--metadata", "colour=red")
		f, err := os.OpenFile(filepath.Join(s.node.Mount, "etags/file"), os.O_WRONLY, 0)
		s.check(err)
		before, err := f.Stat()
		s.check(err)
		s.check(errors.Join(change(f), f.Close(), os.Chtimes(f.Name(), time.Time{}, before.ModTime())))
		got := s.aws("s3api", "head-object", "--bucket", "etags", "--key", "file", "--query", "[ETag,Metadata.colour]", "--output", "text")
		if want := fmt.Sprintf("\"%x\"\tred", md5.Sum([]byte(text))); got != want {
			t.Errorf("%q has the ETag and metadata %s, want %s", text, got, want)
		}
	}
}
