package cluster

import (
	"slices"
	"testing"

	"pillarbox/test/harness"
)

// TestUpgradeAdoptsBackups restores the first backup of an earlier release, and continues in its location.
func TestUpgradeAdoptsBackups(t *testing.T) {
	fromReloadableReleases(t, func(r *restoreTest) {
		files, backup := map[string]string{}, slices.Clip(append(r.with("backup", "--to", r.path("backups")), "--data"))
		point, original := r.up("node", "--encrypt")
		r.sameSizes(point, "old", files)
		r.run(append(backup, r.path("node"))...)
		r.stop(original)

		r.bin = harness.Binary(r.t)
		r.up("unrelated")
		r.wantFailure("backups of", append(backup, r.path("unrelated"), "--adopt")...)
		r.run(r.with("restore", "--from", r.path("backups"), "--data", r.path("restored"))...)
		point, _ = r.up("restored")
		r.wantFailure("add --adopt", append(backup, r.path("restored"))...)
		r.run(append(backup, r.path("restored"), "--adopt")...)
		r.sameSizes(point, "new", files)
		r.run(append(backup, r.path("restored"))...)
		r.run("health", point)
		r.inspectBackup("newest", func(point string) { r.sameText(point, files) })
	})
}
