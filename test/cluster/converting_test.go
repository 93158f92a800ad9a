package cluster

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"pillarbox/mon/monapi"
	"pillarbox/test/harness"
)

// convertingFixture has a single-node store and its key file. The store was stopped after
// earlierAccount had got its key and the message "new", and before any conversion.
const convertingFixture = "testdata/store-converting.tar.zst"

func convertingMail() coldMail {
	mail := coldMail{}
	for i, name := range []string{"inline", "small", "large", "new"} {
		mail[earlierAccount+"/cur/"+name] = harness.Incompressible(byte(i+1), []int{200, 5000, 140_000, 300}[i])
	}
	return mail
}

func TestConvertingFixture(t *testing.T) {
	c := bareCluster(t)
	harness.Unpack(t, convertingFixture, c.dir)
	mail := convertingMail()
	addr := harness.FreePort(t)
	keyless := harness.Start(t, harness.Options{Data: c.path("node"), Args: []string{"--s3", addr}})
	var user monapi.S3Key
	succeeds(t, json.Unmarshal([]byte(c.run("s3", "user", "create", "--format", "json", "--data", c.path("node"), "reader")), &user))
	c.run("s3", "grant", "--data", c.path("node"), "example.org", "reader", "read")
	wantS3Encryption := func(want types.ServerSideEncryption) {
		t.Helper()
		c.wantLogin(addr, user)
		head, err := newSSEGateway(t, addr, user).HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new("example.org"), Key: new("alice/cur/large")})
		if succeeds(t, err); head.ServerSideEncryption != want {
			t.Errorf("S3 reports the encryption %q, want %q", head.ServerSideEncryption, want)
		}
	}
	wantS3Encryption("")
	if out := harness.Run(t, "usage", keyless.Mount); !strings.Contains(out, "converting") {
		t.Errorf("usage during the conversion:\n%s", out)
	}
	for name := range mail {
		if got := c.isEncrypted(keyless.Mount + "/" + name); got != strings.HasSuffix(name, "/new") {
			t.Errorf("%s is encrypted: %v", name, got)
		}
	}
	keyless.Term()

	n := harness.Start(t, harness.Options{Data: c.path("node"), Args: []string{"--s3", addr, "--key-file", c.path("keys")}})
	mail.verify(t, n.Mount)
	harness.Run(t, "key", "convert", n.Mount)
	for name := range mail {
		if !c.isEncrypted(n.Mount + "/" + name) {
			t.Errorf("%s is still unencrypted", name)
		}
	}
	mail.verify(t, n.Mount)
	if out := harness.Run(t, "usage", n.Mount); strings.Contains(out, "converting") || !strings.Contains(out, " yes ") {
		t.Errorf("usage after the conversion:\n%s", out)
	}
	wantS3Encryption(aes256)
	n.Term()
	n.Fsck()
}

// The admin gives the key file to one host after the other.
func TestEncryptionWaitsForAllHosts(t *testing.T) {
	harness.Long(t)
	r := localRestoreTest(oneOSDCluster(t))
	keys := "key-file=" + r.path("keys")
	b, mountB := r.mount("b")
	mail := coldMail{}
	mail.add(t, b, earlierAccount, 3)
	a, _ := r.mount("a", keys, "encrypt")
	r.awaitHealthDetail(unencrypted, "encryption is not on yet", "mount client.b on host", "has no key file")
	r.wantFailure("nothing was changed", "key", "encrypt", a+"/example.org")
	r.wantFailure("this mount has no key file", "key", "encrypt", b+"/example.org")
	mail.add(t, a, "example.org/created-on-a", 3)
	mail.add(t, b, "example.org/created-on-b", 3)
	mail.verify(t, b)
	r.run("key", "check", b)

	r.run("key", "encrypt", "--off", a+"/example.org")
	r.must(os.Mkdir(a+"/secret.org", 0o755))
	r.run("key", "encrypt", "--skip-client", "client.b", a+"/secret.org")
	if err := os.Rename(b+"/"+earlierAccount, b+"/secret.org/alice"); !errors.Is(err, syscall.EAGAIN) {
		t.Fatalf("a host without the key moves an account into an encrypted domain: %v", err)
	}
	mail.add(t, a, "late.org/carol", 3)

	r.stop(mountB)
	b, _ = r.mount("b", keys)
	for name := range mail {
		if strings.HasPrefix(name, "late.org/") {
			harness.Eventually(t, name+" is encrypted", func() bool { return r.isEncrypted(b + "/" + name) })
		}
	}
	mail.verify(t, b)
	harness.Eventually(t, "the warning ends", func() bool {
		_, detail := r.checkDetail(unencrypted)
		return detail == nil
	})
}
