package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func TestDomainListsUnavailableAccounts(t *testing.T) {
	harness.Long(t)
	const accounts = 60
	c := newCluster(t, 5)
	c.healthy(5)
	point, _ := c.mount("mx1", "timeout=15s")
	domain := filepath.Join(point, "example.org")
	for i := range accounts {
		account := filepath.Join(domain, fmt.Sprint("u", i))
		c.write(account, map[string]string{"cur/kept": "text", "cur/deleted": "text"}, map[string]string{})
		succeeds(t, os.Remove(account+"/cur/deleted"))
		succeeds(t, exec.Command("sync", account, domain).Run())
	}
	key, err := c.createUser(0, "--conf", c.admin)
	succeeds(t, err)
	c.asAdmin("s3", "grant", "example.org", key.User, "read")
	gateway := c.sseGateway("client.s3", key)
	var stopped []*daemon
	for line := range strings.Lines(c.run("where", domain)) {
		for _, d := range c.all {
			if strings.Contains(line, "metadata") && strings.HasPrefix(d.name, "osd.") && !strings.Contains(line, d.name) {
				d.Kill()
				stopped = append(stopped, d)
			}
		}
	}
	harness.Eventually(t, "an account is unavailable", func() bool {
		list, err := os.ReadDir(domain)
		if err != nil || len(list) != accounts {
			t.Fatalf("listed %d accounts: %v", len(list), err)
		}
		return slices.ContainsFunc(list, func(e os.DirEntry) bool {
			_, err := e.Info()
			return errors.Is(err, unix.EAGAIN)
		})
	})
	available := 0
	for i := range accounts {
		if _, err := os.Stat(fmt.Sprint(domain, "/u", i, "/cur/kept")); err == nil {
			available++
		}
	}
	partial := func(want int, args ...string) {
		t.Helper()
		out, err := c.try(append(args, domain)...)
		if n := strings.Count(out, domain+"/u"); n != want || err == nil || !strings.Contains(err.Error(), "unavailable accounts") {
			t.Errorf("%s names %d accounts, want %d and an error: %v", args, n, want, err)
		}
	}
	partial(available, "usage")
	partial(available, "trash", "ls")
	partial(0, "trash", "restore")
	partial(0, "trash", "ls")
	page, err := gateway.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new("example.org"), Delimiter: new("/")})
	if err != nil || len(page.CommonPrefixes) != accounts {
		t.Errorf("the S3 listing of the domain: %+v, %v", page, err)
	}

	for _, d := range stopped {
		c.restart(d)
	}
	c.healthy(5)
	harness.Eventually(t, "a repeated restore succeeds", func() bool { _, err := c.try("trash", "restore", domain); return err == nil })
	if files, err := filepath.Glob(domain + "/*/cur/*"); len(files) != 2*accounts {
		t.Errorf("%d messages after the restore, want %d: %v", len(files), 2*accounts, err)
	}
}
