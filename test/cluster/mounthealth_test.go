package cluster

import (
	"log/slog"
	"os"
	"strings"
	"testing"

	"pillarbox/cachefs/stack"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/test/harness"
)

func TestMountReportsItsOwnFaults(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	cache := c.path("cache")
	if err := os.Mkdir(cache, 0o700); err != nil {
		t.Fatal(err)
	}
	first, _ := c.mount("a", "cache-dir="+cache)
	second, _ := c.mount("b", "cache-dir="+cache) // the first has locked it
	status := func(point string) string {
		out, _ := c.try("status", point) // the exit code follows health
		return out
	}
	if out := status(first); strings.Contains(out, "CACHE_DISABLED") || strings.Contains(out, "CERT_ENDING") {
		t.Errorf("a healthy mount:\n%s", out)
	}
	harness.Eventually(t, "health reports the cache", func() bool { return strings.Contains(status(second), "CACHE_DISABLED") })

	// A certificate lasts for years, so damaged credentials stand in for a renewal that fails.
	session, err := stack.Dial(t.Context(), c.path("client.a"), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = session.Close() }()
	if err := os.WriteFile(c.path("client.a/"+pki.KeyFile), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	session.Follow(func(*objstore.Map) {})
	harness.Eventually(t, "the failed renewal is known", func() bool { return session.RenewalFailure() != "" })
}

func TestHealthNamesADeadMount(t *testing.T) {
	c := newCluster(t, 3)
	c.healthy(3)
	point, mount := c.mount("a")
	mount.Kill()
	c.awaitText(c.printed("health", "detail", point), "HEALTH_ERR", "mount is not running", "systemctl restart pillarbox-mount")
}
