package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore/pool"
	"pillarbox/test/harness"
)

// shipToCloud starts log shipping for a new cluster, and returns a mount and the options for its pool.
func shipToCloud(t *testing.T) (r *restoreTest, point string, access []string) {
	r, _ = shippedTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("set", "shipped")
	r.must(os.Mkdir(r.path("cache"), 0o700))
	point, _ = r.mount("mx", "key-file="+r.path("keys"), "cache-dir="+r.path("cache"))
	access = r.with("--conf", r.admin, "--pool", "cloud="+r.path("cloud.json"))
	r.start("ship", append([]string{"ship", "--data", r.path("ship")}, access...)...)
	r.awaitText(r.printed(append([]string{"verify", "cloud"}, access...)...), "a restore can read")
	return r, point, access
}

func (r *restoreTest) awaitCode(code string, want bool) {
	r.t.Helper()
	harness.Eventually(r.t, "a change of "+code, func() bool {
		out := r.printed("health", "detail", "--conf", r.admin)()
		return strings.Contains(out, "HEALTH_") && strings.Contains(out, code) == want
	})
}

func TestVerifyRepairsShippedLogOfCluster(t *testing.T) {
	r, _, access := shipToCloud(t)
	meta, err := shipping.OpenShipped(t.Context(), r.path("cloud.json"))
	r.must(err)
	r.must(pool.Each(t.Context(), meta, func(o pool.Object) error {
		if !strings.HasPrefix(filepath.Base(o.Name), "c") {
			return nil
		}
		return meta.Put(t.Context(), o.Name, make([]byte, o.Size))
	}))
	verify := slices.Concat([]string{"verify", "cloud"}, access)
	r.wantFailure("add --repair", verify...)
	r.awaitCode("POOL_UNRESTORABLE", true)
	r.wantFailure("will upload the store again", append(verify, "--repair", "--cache-dir", r.path("cache"))...)
	r.awaitCode("POOL_UNRESTORABLE", false)
	r.run(r.with("restore", "--dry-run", "--from", r.path("cloud.json"))...)
}
