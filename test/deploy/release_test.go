package deploy

import (
	"os/exec"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// packageReleases builds /root/0.7.0.deb with that release's program and units, and /root/0.8.0.deb with today's.
func (h *host) packageReleases() {
	archive := exec.Command("git", "-C", "../..", "archive", "-o", h.path("/root/units.tar"), harness.NewestRelease()+":deploy/systemd")
	if out, err := archive.CombinedOutput(); err != nil {
		h.t.Fatalf("read the released units: %v\n%s", err, out)
	}
	h.upload(harness.ReleasedBinary(h.t, harness.NewestRelease()), "/root/pillarbox")
	h.repack("0.7.0", "install ../pillarbox usr/bin; rm usr/lib/systemd/system/*; tar -C usr/lib/systemd/system -xf ../units.tar")
	h.upload(harness.Binary(h.t), "/root/pillarbox")
	h.repack("0.8.0", "install ../pillarbox usr/bin")
}

// newReleasedSite sets up two servers, a witness and backups with release 0.7. Each host has the new package in /root.
func newReleasedSite(t *testing.T) *site {
	s := newSite(t, "s1", "s2", "witness")
	s1, s2 := s.hosts["s1"], s.hosts["s2"]
	s.control.packageReleases()
	for _, h := range s.hosts {
		h.upload(s.control.path("/root/0.7.0.deb"), "/root/old.deb")
		h.upload(s.control.path("/root/0.8.0.deb"), "/root/pillarbox_0.8.0.deb")
		h.run("dpkg -i /root/old.deb")
	}
	s1.run("mkdir -p /backup/mail; pillarbox key create" + withKeys)
	s2.upload(s1.path(keyFile), keyFile)
	s2.change(s1.change(newServer + withKeys))
	s1.run(checkKeyCopy)
	s.hosts["witness"].change("pillarbox setup --witness --join " + s1.token())
	s1.setTable(s1.openGuide("backup.md").take("Backups"))
	s1.openGuide("manual-setup.md").run("Add backups")
	s1.startMailServers()
	s2.startMailServers()
	return s
}

// TestWalkthroughUpgrade upgrades a site while mail arrives. It then loses the site, and restores it onto one server.
func TestWalkthroughUpgrade(t *testing.T) {
	harness.Long(t)
	s, mail := newReleasedSite(t), &ledger{}
	s1 := s.hosts["s1"]
	w := openWalkthrough(t, "upgrading.md", s.hosts)
	mail.deliverDuring(s1, func() {})
	mail.deliverDuring(s1, func() {
		w.follow("1. Check and back up")
		for _, h := range s.hosts {
			h.run("cd /root\n" + h.openGuide("upgrading.md").take("2. Install the package"))
		}
		w.follow("3. Restart the monitors")
		harness.Eventually(t, "the new monitors list both mounts", func() bool { return strings.Count(s1.run("pillarbox host ls"), "mount") == 2 })
		w.follow("4. Restart the OSDs", "5. Reload the mounts")
		// Each command asks a random monitor, which learns of the others' clients with a delay.
		harness.Eventually(t, "no monitor lists an old mount", func() bool {
			return !strings.Contains(s1.run("for i in $(seq 20); do pillarbox upgrade /mail; done"), "behind:")
		})
		w.follow("6. Check that nothing is behind")
	})
	s1.expectCluster(3, 3)
	w.follow("How you know that it worked")
	mail.check(s.hosts["s2"])
	w.finish()

	readme := s1.openWalkthrough("../../README.md")
	readme.follow("Pillarbox")
	readme.finish()

	s.restoreOntoOneServer(mail)
}

// restoreOntoOneServer follows the advice of docs/guides/recovery.md#restore-a-lost-site for an encrypted site with several servers.
func (s *site) restoreOntoOneServer(mail *ledger) {
	s3, s4 := s.addServer("s3"), s.addServer("s4")
	s3.copyFrom(s.hosts["s1"], "/backup")
	for _, name := range []string{"s1", "s2", "witness"} {
		s.hosts[name].init.Kill()
	}
	const restore = "pillarbox restore --from /backup/mail --conf /etc/pillarbox" + withKeys
	s3.change("pillarbox setup --disk /srv/disk0")
	s3.run(restore + " >/root/restored; grep 'data: layout was 3, now 1' /root/restored")
	s3.change("pillarbox setup --mount /mail --encrypt")
	s4.change(newServer + " --encrypt --join " + s3.token())
	s3.init.Kill()
	s4.run("pillarbox failover --yes s3")
	s4.startMailServers()
	mail.check(s4)
}
