package main

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestS3UsersThatAreNotThere: who mistypes the key that is to be removed must learn that it is still there.
func TestS3UsersThatAreNotThere(t *testing.T) {
	data, point := place(t)
	d := startUp(t, data, point, "--s3", "off")
	out, _ := expect(t, exitOK, "s3", "user", "create", "alice", "--data", data)
	key := strings.Fields(out)[4]
	for _, c := range []struct{ what, name, want string }{
		{"key", key + "X", "done: there was no access key \"" + key + "X\"\n"},
		{"key", key, "done\n"},
		{"user", "alic", "done: there was no S3 user \"alic\"\n"},
		{"user", "alice", "done\n"},
	} {
		if out, _ := expect(t, exitOK, "s3", c.what, "rm", c.name, "--data", data); out != c.want {
			t.Errorf("s3 %s rm %s: %q, want %q", c.what, c.name, out, c.want)
		}
	}
	expect(t, exitUsage, "s3", "key", "rm", "--data", data)
	for dir, want := range map[string]string{"/example.org": "without a slash", "example.org/bob": "without a slash", "exmaple.org": "check the name"} {
		if _, stderr := expect(t, exitFailure, "s3", "grant", dir, "alice", "read", "--data", data); !strings.Contains(stderr, want) {
			t.Errorf("s3 grant %s: %q, want %q", dir, stderr, want)
		}
	}
	if code := d.stop(t, unix.SIGTERM); code != exitOK {
		t.Errorf("exit code %d\n%s", code, d.Log())
	}
}
