package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func (r *restoreTest) awaitPending(want int, store ...string) {
	r.t.Helper()
	harness.Eventually(r.t, "status shows the pending retentions", func() bool {
		out, _ := r.try(append([]string{"status"}, store...)...) // health may fail while shipping starts
		return strings.Contains(out, "health") && strings.Count(out, "in 72h at the earliest") == want
	})
}

// shortenEach shortens a trash rule, a hold and the retention of backups, sets it back, and then confirms it.
func (r *restoreTest) shortenEach(point string, admin []string, backup ...string) {
	r.write(point, map[string]string{plainAccount + "/cur/1": "text"}, map[string]string{})
	for _, command := range [][]string{
		slices.Concat([]string{"trash", "set"}, admin, []string{point + "/" + plainAccount}),
		slices.Concat([]string{"hold", "set"}, admin, []string{point + "/" + plainAccount, "--keep"}),
		slices.Concat(r.with("backup", "--to", r.path("backups")), admin, backup, []string{"--retention"}),
	} {
		for i, value := range []string{"30d", "1s", "30d", "1s", "1s --yes"} {
			r.run(slices.Concat(command, strings.Fields(value))...)
			r.awaitPending(i%2, point)
		}
	}
}

func TestShorteningIsPending(t *testing.T) {
	r := newRestoreTest(bareCluster(t))
	point, d := r.up("node", append([]string{"--encrypt", "--retention", "30d"}, r.pool...)...)
	r.shortenEach(point, nil, "--data", r.path("node"))
	r.stop(d)

	settings := func(retention string) string {
		text := fmt.Appendf(nil, "[mount]\nmountpoint = %q\ndata = %q\ns3 = 'off'\nretention = %q\n", point, r.path("node"), retention)
		r.must(os.WriteFile(r.path("settings.toml"), text, 0o600))
		return r.path("settings.toml")
	}
	d = r.start("node", append(r.with("up", "--yes", "--settings", settings("20d")), r.pool...)...)
	awaitMount(d, point)
	r.awaitPending(0, point)
	for i, retention := range []string{"off", "20d"} { // --yes does not cover a reload
		settings(retention)
		r.run("reload", point)
		r.awaitPending(1-i, point)
	}
	r.stop(d)
}

func TestShorteningIsPendingInCluster(t *testing.T) {
	harness.Long(t)
	r := newRestoreTest(newCluster(t, 3))
	r.adminCommand("pool", "create", "cloud", "--type", "s3", "--config", r.path("cloud.json"))
	point, _ := r.mount("mx", "key-file="+r.path("keys"), "encrypt")
	r.shortenEach(point, []string{"--conf", r.admin}, append([]string{"--work-dir", r.path("work")}, r.pool...)...)
	r.adminCommand("set", "shipped")
	for i, retention := range []string{"30d", "1h", "30d"} {
		d := r.start("ship", append(r.with("ship", "--conf", r.path("client.mx"), "--data", r.path("copy"), "--retention", retention), r.pool...)...)
		r.awaitPending(i%2, "--data", r.path("copy"))
		r.awaitPending(i%2, "--conf", r.admin)
		r.stop(d)
	}
}
