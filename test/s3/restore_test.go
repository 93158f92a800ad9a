package s3

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestRestoreOfBucket has objects that look like a mailbox. Only their records let the owner read them.
func TestRestoreOfBucket(t *testing.T) {
	s := newSite(t)
	backups, keys, bucket := t.TempDir(), t.TempDir()+"/keys", s.node.Mount+"/objects"
	objects := []string{"alice/Maildir/cur/1799.M1P1.h:2,", "alice/mailboxes/inbox/1"}
	const empty = "alice/mailboxes/empty/"
	s.aws("s3", "mb", "s3://objects")
	for _, key := range objects {
		s.aws("s3api", "put-object", "--bucket=objects", "--key", key, "--metadata=guid=g1", "--body", s.write("body", []byte("Subject: x\n\ntext\n")))
	}
	s.aws("s3api", "put-object", "--bucket=objects", "--key", empty, "--metadata=guid=g1")
	harness.Run(t, "key", "create", "--key-file", keys)
	harness.Run(t, "backup", "--key-file", keys, "--to", backups, s.node.Mount)
	harness.Run(t, "restore", "--key-file", keys, "--from", backups, "--account", "objects", "--to", bucket+"/copy")
	if head := s.aws("s3api", "head-object", "--bucket=objects", "--key", "copy/"+objects[1]); !strings.Contains(head, `"guid": "g1"`) {
		t.Errorf("a copy on the mount has:\n%s", head)
	}
	for _, command := range [][]string{{"restore", "--key-file", keys, "--from", backups, bucket}, {"trash", "restore", "--since=1h", bucket}} {
		if err := os.RemoveAll(bucket); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command(harness.Binary(t), command...).CombinedOutput()
		if _, missing := os.Stat(bucket); err == nil || missing == nil || !strings.Contains(string(out), "create it again through S3") {
			t.Fatalf("%s without the bucket: %v, and its directory: %v\n%s", command[0], err, missing, out)
		}
		out, err = exec.Command(harness.Binary(t), "restore", "--key-file", keys, "--from", backups, "--account", "objects", "--to", bucket).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "in place of --account") {
			t.Fatalf("restore --account in the bucket's place: %v\n%s", err, out)
		}
		s.aws("s3", "mb", "s3://objects")
		harness.Run(t, append(command, "--same-owner")...)
		for _, key := range append(objects, empty) {
			if head := s.aws("s3api", "head-object", "--bucket=objects", "--key", key); !strings.Contains(head, `"guid": "g1"`) {
				t.Errorf("after %s, %s has:\n%s", command[0], key, head)
			}
		}
	}

	s.aws("s3api", "delete-object", "--bucket=objects", "--key", objects[1])
	s.aws("s3api", "put-object", "--bucket=objects", "--key", objects[1], "--body", s.write("body", []byte("Subject: y\n\ntext\n")))
	for want, commands := range map[string][][]string{
		"--to takes only messages":            {{"trash", "restore", "--to", "Restored"}, {"restore", "--key-file", keys, "--from", backups, "--to", "Restored"}},
		"failed " + bucket + "/" + objects[1]: {{"trash", "restore"}, {"restore", "--key-file", keys, "--from", backups}},
	} {
		for _, command := range commands {
			if out, err := exec.Command(harness.Binary(t), append(command, bucket)...).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
				t.Errorf("%v: %v, want a failure with %q:\n%s", command, err, want, out)
			}
		}
	}
}
