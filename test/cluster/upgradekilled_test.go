package cluster

import (
	"crypto/sha256"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// killedStore is a store of an earlier release, and the mail that it has acknowledged.
type killedStore struct {
	*restoreTest
	release       string
	all, backedUp *mail
}

func fromEachRelease(t *testing.T, test func(*killedStore)) {
	harness.Long(t)
	for _, release := range releases {
		t.Run(release, func(t *testing.T) {
			all := &mail{t: t, files: map[string][sha256.Size]byte{}}
			test(&killedStore{restoreTest: localRestoreTest(clusterOfRelease(t, release)), release: release, all: all})
		})
	}
}

func (s *killedStore) deliver(point string, round uint64) {
	m := s.load(point, 2, round)
	if round == 1 {
		deliverRealMail(m, point)
	}
	m.goesOn(s.cluster, "in a round of deliveries")
	m.end()
	maps.Copy(s.all.files, m.files)
}

// removeTemporaryNames repeats the unlinks that end deliveries. They are not synced, so a kill of the whole cluster can undo them.
func (s *killedStore) removeTemporaryNames(point string) {
	for path := range s.all.files {
		tmp := filepath.Join(point, filepath.Dir(filepath.Dir(path)), "tmp", filepath.Base(path))
		if err := os.Remove(tmp); !errors.Is(err, os.ErrNotExist) {
			s.must(err)
		}
	}
}

// backUp does nothing for the first release, which has no backups, until the store is upgraded.
func (s *killedStore) backUp(command []string) {
	if s.backedUp == nil && !s.runsRelease(firstRelease) {
		s.run(command...)
		s.backedUp = &mail{t: s.t, files: maps.Clone(s.all.files)}
	}
}

// checkBackup restores the backup, which must then have this release's formats too.
func (s *killedStore) checkBackup() {
	s.inspectBackup("restored", func(point string) {
		s.backedUp.verify(point)
		s.wantMigrated(point)
	})
}

func (s *killedStore) wantMigrated(store ...string) {
	s.t.Helper()
	s.awaitText(s.printed(append([]string{"upgrade"}, store...)...), "^"+upToDate)
}

// TestUpgradeKilledNode kills a single-node store of each release, whose mail is partly flushed and
// partly in the log. The current program must read all of it, and restore the release's backup.
func TestUpgradeKilledNode(t *testing.T) {
	fromEachRelease(t, func(s *killedStore) {
		backup := s.with("backup", "--to", s.path("backups"), "--data", s.path("node"))
		point, d := s.up("node")
		s.deliver(point, 1)
		s.backUp(backup)
		s.stop(d)
		s.restart(d)
		awaitMount(d, point)
		s.deliver(point, 2)
		if s.release != firstRelease && s.release != harness.NewestRelease() {
			s.wantFailure("a reload needs release 0.7", "reload", "--binary", harness.Binary(s.t), point)
		}
		d.Kill()

		s.upgrade(d)
		awaitMount(d, point)
		s.wantMigrated(point)
		s.deliver(point, 3)
		s.all.verify(point)
		s.backUp(backup)
		s.stop(d)
		s.run("fsck", "--data", s.path("node"))
		s.checkBackup()
	})
}

// TestUpgradeKilledCluster is TestUpgradeKilledNode for a cluster. Its monitor migrates it
// while the OSDs and the mount wait, and then refuses the mount of a release that is too old.
func TestUpgradeKilledCluster(t *testing.T) {
	fromEachRelease(t, func(s *killedStore) {
		released := s.bin
		s.found(3)
		s.healthy(3)
		servers := slices.Clone(s.cluster.all)
		point, mount := s.mount("mx")
		s.deliver(point, 1)
		s.backUp(s.backupOf("client.mx"))
		s.deliver(point, 2)
		for _, d := range slices.Backward(s.cluster.all) {
			d.Kill()
		}

		for _, d := range servers {
			s.upgrade(d)
		}
		harness.Eventually(s.t, "the monitor responds", func() bool { _, err := s.try("upgrade", "--conf", s.admin); return err == nil })
		s.upgrade(mount)
		awaitMount(mount, point)
		s.wantMigrated("--conf", s.admin)
		s.removeTemporaryNames(point)
		s.deliver(point, 3)
		s.all.verify(point)
		s.backUp(s.backupOf("client.mx"))
		s.stop(mount)
		if s.release != harness.NewestRelease() {
			s.bin = released
			s.restart(mount)
			harness.Eventually(s.t, "the old mount is refused", func() bool { return strings.Contains(mount.Log(), "needs release 0.7 or later") })
			mount.Kill()
			s.bin = harness.Binary(s.t)
		}
		s.checkBackup()
	})
}

// TestUpgradeWaitsForOlderPrograms begins to roll a cluster that is too old for that, and has older formats.
func TestUpgradeWaitsForOlderPrograms(t *testing.T) {
	c := clusterOfRelease(t, sixthRelease)
	c.found(3)
	c.healthy(3)
	monitor, osd, oldOSDs := c.all[0], c.all[1], slices.Clone(c.all[2:])
	point, mount := c.mount("old")
	c.bin = harness.Binary(t)
	c.refused("runs a release before 0.7", "upgrade")
	for _, d := range []*daemon{monitor, osd} {
		c.stop(d)
		c.upgrade(d)
	}
	monitor.Await("the monitor names the obstacle", func() bool { return strings.Contains(monitor.Log(), "mount client.old on host") })
	osd.Await("the OSD waits", func() bool { return strings.Contains(osd.Log(), "waiting for the migration of the store") })
	c.awaitText(c.printed("upgrade", "--conf", c.admin), `behind: osd.1 \(0.6.0`, `behind: mount client.old .*\(0.6.0`, "The store has older formats")
	c.refused("client.old", "upgrade", "--enable")
	m := c.load(point, 1, 1)
	m.goesOn(c, "on the old mount")
	m.end()

	c.stop(mount)
	for _, d := range oldOSDs {
		c.stop(d)
		c.upgrade(d)
	}
	c.healthy(3)
	point, _ = c.mount("old")
	m.verify(point)
}
