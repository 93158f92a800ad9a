package monitoring

import (
	"net/http"
	"os"
	"testing"

	"pillarbox/test/harness"
)

func TestEmptiedConfigRefusesRequests(t *testing.T) {
	web, addr := webConfig{path: t.TempDir() + "/web.yml", client: http.DefaultClient}, harness.FreePort(t)
	const settings = "basic_auth_users: {}"
	check(t, os.WriteFile(web.path, []byte(settings), 0o600))
	harness.Start(t, harness.Options{Args: web.flags(addr)})
	status := func() int { return web.get(t, "http://"+addr+"/metrics", "") }
	harness.Eventually(t, "metrics are served", func() bool { return status() == http.StatusOK })
	check(t, os.Truncate(web.path, 0))
	if got := status(); got != http.StatusServiceUnavailable {
		t.Errorf("status %d with an empty file", got)
	}
	check(t, os.WriteFile(web.path, []byte(settings), 0o600))
	if got := status(); got != http.StatusOK {
		t.Errorf("status %d after the rewrite", got)
	}
}
