package s3

import (
	"encoding/base64"
	"errors"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/ncw/swift/v2"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func (u tenant) asSite() *site {
	keys, err := u.keys.Retrieve(u.t.Context())
	u.must(err)
	return &site{t: u.t, addr: u.addr, access: keys.AccessKeyID, secret: keys.SecretAccessKey}
}

func TestCopiesObeyAccountQuota(t *testing.T) {
	onBothModes(t, func(d *deployment) {
		alice, ctx := d.newTenant("alice"), d.t.Context()
		alice.makeBucket("box")
		harness.Run(d.t, "quota", "set", d.mount+"/box", "5MiB")
		d.must(alice.put("box", "part", strings.Repeat("x", 2<<20)))
		s3, conn, box, key := alice.asSite().s3Client(), alice.asSite().swiftConnection(), aws.String("box"), aws.String("joined")
		upload, err := s3.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: key})
		d.must(err)
		input := &sdk.UploadPartCopyInput{Bucket: box, Key: key, UploadId: upload.UploadId, PartNumber: aws.Int32(1), CopySource: aws.String("box/part")}
		part, err := s3.UploadPartCopy(ctx, input)
		d.must(err)
		input.PartNumber = aws.Int32(2)
		_, err = s3.UploadPartCopy(ctx, input)
		d.fails("a part copy", err, "QuotaExceeded")
		_, err = s3.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: box, Key: key, CopySource: input.CopySource})
		d.fails("a copy", err, "QuotaExceeded")
		if _, err = conn.ObjectPut(ctx, "box", "dlo", strings.NewReader(""), false, "", "", swift.Headers{"X-Object-Manifest": "box/part"}); !errors.Is(err, swift.TooLargeObject) {
			d.t.Errorf("a manifest: %v", err)
		}
		// These add no data.
		_, err = s3.CompleteMultipartUpload(ctx, &sdk.CompleteMultipartUploadInput{Bucket: box, Key: key, UploadId: upload.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: part.CopyPartResult.ETag}}}})
		d.must(err)
		harness.Eventually(d.t, "metadata can change", func() bool {
			return conn.ObjectUpdate(ctx, "box", "part", swift.Headers{"X-Object-Meta-A": "b"}) == nil
		})
	})
}

var tempURLKeys = map[string]string{"/.swift/AUTH_alice": "the account's key", "/box": "the container's key"}

func setTempURLKeys(d *deployment) tenant {
	alice, ctx := d.newTenant("alice"), d.t.Context()
	conn := alice.asSite().swiftConnection()
	d.must(conn.AccountUpdate(ctx, swift.Headers{"X-Account-Meta-Temp-Url-Key": tempURLKeys["/.swift/AUTH_alice"]}))
	d.must(conn.ContainerCreate(ctx, "box", swift.Headers{"X-Container-Meta-Temp-Url-Key-2": tempURLKeys["/box"]}))
	d.must(alice.put("box", "o", "text"))
	return alice
}

func checkTempURLKeys(alice tenant, encrypted bool) {
	alice.t.Helper()
	conn := alice.asSite().swiftConnection()
	alice.must(conn.Authenticate(alice.t.Context()))
	for dir, key := range tempURLKeys {
		record := make([]byte, 4096)
		n, err := unix.Getxattr(alice.mount+dir, "trusted.pillarbox.swift", record)
		alice.must(err)
		_, body := alice.asSite().httpGet(conn.ObjectTempUrl("box", "o", key, "GET", time.Now().Add(time.Hour)), "")
		if strings.Contains(string(record), base64.StdEncoding.EncodeToString([]byte(key))) == encrypted || body != "text" {
			alice.t.Errorf("%s is stored as %s, and its URL returns %q", key, record[:n], body)
		}
	}
	if list := alice.admin("user", "ls", "--format", "json"); strings.Contains(list, "tempurl") {
		alice.t.Errorf("s3 user ls shows the TempURL secret as an access key: %s", list)
	}
}

func TestTempURLKeysAreEncrypted(t *testing.T) {
	onBothModes(t, func(d *deployment) { checkTempURLKeys(setTempURLKeys(d), true) })
}

// The keys of a released store are encrypted at the start, and survive a new certificate authority.
func TestUpgradeTempURLKeys(t *testing.T) {
	harness.Long(t)
	data := filepath.Join(t.TempDir(), "data")
	d := &deployment{t, harness.ReleasedBinary(t, "5f49252"), t.TempDir(), harness.FreePort(t), []string{"--data", data}}
	up := d.start("Pillarbox is up", "up", "--data", data, "--s3", d.addr, d.mount)
	alice := setTempURLKeys(d)
	checkTempURLKeys(alice, false)
	d.must(up.Stop())
	d.bin = harness.Binary(t)
	up = d.start("Pillarbox is up", "up", "--data", data, "--s3", d.addr, d.mount)
	checkTempURLKeys(alice, true)
	d.must(up.Stop())
	harness.Run(t, "fsck", "--data", data)
	mon, monDir, client := d.grow(data)
	harness.Start(t, harness.Options{Conf: client, Mount: d.mount})
	d.startGateway(client)
	checkTempURLKeys(alice, true)

	d.must(mon.Stop())
	d.awaitHealth(http.StatusServiceUnavailable)
	d.startMonitor(monDir)
	d.awaitHealth(http.StatusOK)
}

func (d *deployment) awaitHealth(want int) {
	harness.Eventually(d.t, "/healthz says "+http.StatusText(want), func() bool {
		status, _ := (&site{t: d.t}).httpGet("http://"+d.addr+"/healthz", "")
		return status == want
	})
}

func TestGatewayRefusesRestrictedCredentials(t *testing.T) {
	harness.Long(t)
	c, dir := harness.StartCluster(t), t.TempDir()
	c.Join("a", dir+"/a")
	(&deployment{t: t, mount: harness.Start(t, harness.Options{Conf: dir + "/a"}).Mount}).sh("mkdir -p example.org/alice")
	harness.Run(t, "join", "--conf", dir+"/r", harness.Run(t, "token", "create", "client", "client.r", "--dir", "/example.org", "--conf", c.Conf))
	out, err := exec.CommandContext(t.Context(), "timeout", "60", harness.Binary(t), "s3", "--conf", dir+"/r", "--addr", harness.FreePort(t)).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "restricted to a directory") {
		t.Errorf("s3: %v\n%s", err, out)
	}
}
