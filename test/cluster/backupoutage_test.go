package cluster

import (
	"net/http"
	"os"
	"slices"
	"testing"

	"pillarbox/test/harness"
)

// TestBackupDuringProviderOutage stores the mail on the OSDs, and the next backup adds the rest.
func TestBackupDuringProviderOutage(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(oneOSDCluster(t))
	r.asAdmin("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	r.asAdmin("pool", "set", "/", "cloud")
	point, _ := r.mount("mx", "encrypt", "key-file="+r.path("keys"), "pool=cloud="+r.path("cloud.json"))
	account, files := point+"/"+sealedAccount, map[string]string{}
	backup := []string{"backup", "--conf", r.admin, "--work-dir", r.path("work"), "--to", r.path("backups")}
	restore := func(to string) []string {
		r.must(os.Mkdir(r.path(to), 0o700))
		return []string{"restore", "--from", r.path("backups"), "--account", sealedAccount, "--to", r.path(to)}
	}
	r.write(account, map[string]string{"old": oldText(1, 100_000)}, files)
	r.run(slices.Concat(r.with(backup...), r.pool)...)
	r.write(account, map[string]string{"large": oldText(2, 100_000), "small": oldText(3, 3000)}, files)

	down := r.failingPool(http.StatusBadGateway, func(*http.Request) bool { return true })
	r.refused(9, `cannot read external pool "cloud"`, append(backup, "--pool", "cloud="+down)...)
	r.awaitCode("BACKUP_INCOMPLETE")
	r.refused(9, "", restore("partial")...)
	r.sameText(r.path("partial"), map[string]string{"old": files["old"], "small": files["small"]})

	r.run(slices.Concat(r.with(backup...), r.pool)...)
	r.run(r.with(restore("whole")...)...)
	r.sameText(r.path("whole"), files)
}
