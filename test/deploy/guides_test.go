package deploy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// guideMail creates the mail of one account in /srv/restore. The second message goes to the external pool.
const guideMail = `
mkdir -p /srv/restore/example.org/alice/Maildir; cd /srv/restore/example.org/alice/Maildir; mkdir cur new tmp
printf 'Subject: Small\n\nHello.\n' >cur/1700000001.M1P1.s1:2,S
{ printf 'Subject: Large\n\n'; head -c 300000 /dev/urandom | base64; } >cur/1700000002.M2P1.s1:2,S
`

// guideProvider starts a second store as the S3 provider, and writes the pool file for it.
const guideProvider = `
mkdir /provider
systemd-run --quiet --unit provider --service-type notify pillarbox up --data /srv/provider --s3 127.0.0.1:7481 /provider
mkdir /provider/bodies
(umask 077; echo 0123456789abcdef0123456789abcdef01234567 >/root/secret)
pillarbox s3 user create mail --access-key GUIDEACCESSKEY000001 --secret-key-file /root/secret --data /srv/provider
pillarbox s3 grant bodies mail write --data /srv/provider
install -m 0600 /dev/stdin /etc/pillarbox/cloud.json <<END
{"type": "s3", "endpoint": "http://127.0.0.1:7481", "bucket": "bodies", "region": "us-east-1", "path_style": "true",
 "access_key": "GUIDEACCESSKEY000001", "secret_key": "$(cat /root/secret)"}
END
`

// TestGuides runs the examples without output of the install, single-node, backup and restore guides.
func TestGuides(t *testing.T) {
	harness.Long(t)
	h := bootHost(t, "s1")
	install, backup, restore := h.openGuide("install.md"), h.openGuide("backup.md"), h.openGuide("restore.md")
	single := h.openGuide("single-node.md")
	h.run("echo 127.0.0.1 localhost s1 >/etc/hosts\n" + guideMail)

	followInstall(h, install, single)
	followBackup(h, backup, single)
	followMailRestore(h, restore)
	followMerge(h, restore)
	followFstab(h, install)
	followStoreRestore(h, restore)
	followClusterBackup(h, backup)
	followClusterRestore(h, restore)
	followStandby(h, h.openGuide("standby.md"))

	for _, g := range []*guide{install, single, backup, restore} {
		g.requireAllUsed()
	}
}

// expectMail requires the messages of guideMail, and no others, in an account.
func expectMail(h *host, account string) {
	h.t.Helper()
	h.run("diff -r /srv/restore/example.org/alice " + account)
}

func followInstall(h *host, g, single *guide) {
	h.upload(buildPackage(h.t), "/root/dist/pillarbox_1.0.deb")
	g.run("Installing", "make deb", "cd /root") // buildPackage has run it, because the host has no Go
	single.run("Start the store")
	if out, err := h.try("cd /; mkdir /bare; mount --bind / /bare; touch /bare/mail/lost"); err == nil || !strings.Contains(out, "not permitted") {
		h.t.Errorf("a write into the bare mount point returned %v: %s", err, out)
	}
	h.run("umount /bare")

	h.run(guideProvider)
	h.openGuide("external-pools.md").run("Set up")
	h.setTable(single.take("Settings"))
	g.take("Services and settings") // a table for a cluster, which TestTwoServerGuide uses
	g.run("Services and settings")
	h.run("pillarbox import /srv/restore/example.org /mail/example.org")
	expectMail(h, "/mail/example.org/alice")
}

// inBucketWalkthrough selects the examples that TestBackupGuideOnBucket in test/outside checks.
func inBucketWalkthrough(b codeBlock) bool {
	return slices.Contains([]string{"Back up to a bucket", "Protect the bucket with Object Lock", "Recover deleted or overwritten backups"}, b.heading)
}

func followBackup(h *host, g, single *guide) {
	g.unused = slices.DeleteFunc(g.unused, inBucketWalkthrough)
	h.setTable(single.take("Backups"))
	h.addBlockDevice("/media/usb")
	single.run("Backups")
	h.expect("systemctl is-enabled pillarbox-backup.timer", "enabled")
	single.run("Backups")
	g.run("Watch the age")
	g.run("List, verify and prune")
	harness.Eventually(h.t, "the store is healthy", func() bool {
		out, _ := h.try("pillarbox health /mail")
		return out == "HEALTH_OK"
	})
}

func followMailRestore(h *host, g *guide) {
	g.run("Extract a copy of an account", "--at 2d", "--at $(sleep 1; date -u +%FT%TZ)") // no backup is older than the test
	expectMail(h, "/mail/example.org/alice.restored")
	h.run("rm -r /mail/example.org/alice.restored")

	g.run("Restore with other tools")
	expectMail(h, "/mail/example.org/alice.restored")
}

// followMerge uses a Maildir, because the host has no Dovecot. TestMergeTwoVersionsOfAnMdbox in test/e2e covers the format.
func followMerge(h *host, g *guide) {
	h.run(`cp -a /srv/restore/example.org/alice /mail/example.org/bob; rm -r /mail/example.org/bob
		mkdir -p /mail/example.org/bob/Maildir; cd /mail/example.org/bob/Maildir; mkdir cur new tmp
		printf 'Subject: Newer\n\nHello.\n' >cur/1700000003.M3P1.s1:2,S`)
	g.run("Merge two versions of a dbox", "alice", "bob")
	g.run("Merge two versions of a dbox", "alice", "bob")
	h.expect("cat /mail/example.org/bob/Maildir/cur/* | grep ^Subject: | sort", "Subject: Large\nSubject: Newer\nSubject: Small")
}

// followFstab leaves the store stopped.
func followFstab(h *host, g *guide) {
	h.run("systemctl disable --now pillarbox-mount")
	h.write("/etc/fstab", g.take("fstab and mount options", "_netdev", "key-file=/etc/pillarbox/mail.keys,pool=cloud=/etc/pillarbox/cloud.json,_netdev"))
	h.run("systemctl daemon-reload; systemctl start mail.mount")
	expectMail(h, "/mail/example.org/alice")
	h.run("pillarbox umount /mail; rm /etc/fstab; systemctl daemon-reload")
}

// followStoreRestore leaves a rebuilt store in the place of the original.
func followStoreRestore(h *host, g *guide) {
	restoreAndMount := func(heading, dir string) {
		g.run(heading, "DIR", dir, "pillarbox up", "systemd-run --service-type notify pillarbox up")
		expectMail(h, "/mail/example.org/alice")
		h.run("pillarbox umount /mail")
	}
	restoreAndMount("Create a store from a backup", "/srv/from-backup")
	g.run("Restore from shipped data")
	restoreAndMount("Restore from shipped data", "/srv/drill")
	h.run("cd /etc/pillarbox\n" + g.take("Take missing bodies from a backup", "DIR", "/srv/from-both"))
	h.run("rm -r /var/lib/pillarbox/store")
	restoreAndMount("Restore from shipped data", "/var/lib/pillarbox/store")
}

func followClusterBackup(h *host, g *guide) {
	const pool = "key-file = \"/etc/pillarbox/mail.keys\"\npool = [\"cloud=/etc/pillarbox/cloud.json\"]\n"
	h.run(`pillarbox init --from /var/lib/pillarbox/store --osd-addr s1:7110 --data /var/lib/pillarbox/mon --addr s1:7100
		chown -R pillarbox: /var/lib/pillarbox/store`)
	h.setTable("[osd.store]\ndata = \"/var/lib/pillarbox/store\"")
	h.run("systemctl enable --now pillarbox-mon pillarbox-osd@store")

	h.setTable(g.take("Backups", "/backup/mail", "/backup/cluster") + `pool = ["cloud=/etc/pillarbox/cloud.json"]`)
	h.openGuide("manual-setup.md").run("Add backups")
	h.run(`mkdir /backup/cluster; systemctl start pillarbox-backup
		pillarbox restore --from /backup/cluster --key-file /etc/pillarbox/mail.keys --account example.org/alice --to /srv/alice`)
	expectMail(h, "/srv/alice")

	h.setTable("[ship]\n" + pool + `conf = "/var/lib/pillarbox/ship-conf"
		data = "/var/lib/pillarbox/ship"
take-over = true`)
	g.run("Ship a cluster")
	h.expectCluster(1, 1)
	harness.Eventually(h.t, "the shipped data has the account", func() bool {
		_, err := h.try("pillarbox restore --from /etc/pillarbox/cloud.json --key-file /etc/pillarbox/mail.keys --account example.org/alice --to /srv/shipped")
		return err == nil
	})
	expectMail(h, "/srv/shipped")
	h.expect("systemctl is-active pillarbox-ship", "active")
}

// startEmptyCluster runs a monitor and an OSD on three ports, and returns the admin's directory.
func startEmptyCluster(h *host, name string, port int) string {
	h.run(fmt.Sprintf(`pillarbox init --data /srv/%[1]s/mon --addr s1:%d --peer-addr s1:%d --conf /srv/%[1]s/admin
		systemd-run --quiet --unit %[1]s-mon --service-type notify pillarbox mon --data /srv/%[1]s/mon
		systemd-run --quiet --unit %[1]s-osd --service-type notify pillarbox osd --data /srv/%[1]s/osd --addr s1:%[4]d \
			--token "$(pillarbox token create osd --conf /srv/%[1]s/admin)"`, name, port, port+1, port+2))
	return "/srv/" + name + "/admin"
}

func expectClusterMail(h *host, conf string) {
	h.run("pillarbox mount --key-file /etc/pillarbox/mail.keys --conf " + conf + " /mnt")
	expectMail(h, "/mnt/example.org/alice")
	h.run("pillarbox umount /mnt")
}

func followClusterRestore(h *host, g *guide) {
	conf := startEmptyCluster(h, "restored", 7600)
	g.run("Restore into a cluster", "LOCATION", "/backup/cluster", "ADMIN", conf+" --map-pool cloud=1")
	expectClusterMail(h, conf)
	h.run("systemctl stop restored-osd restored-mon")
}

func followStandby(h *host, g *guide) {
	conf := startEmptyCluster(h, "standby", 7700)
	h.setTable(`[replicate]
		conf = "/var/lib/pillarbox/replicate-conf"
		peer = "/var/lib/pillarbox/replicate-peer"
		peer-pool = ["cloud=/etc/pillarbox/cloud.json"]`)
	g.run("Set up", "ssh STANDBY", "PILLARBOX_CONF="+conf, "ssh PRIMARY", "")
	harness.Eventually(h.t, "the standby has a complete copy", func() bool {
		_, err := h.try("journalctl -u pillarbox-replicate | grep 'has a complete copy'")
		return err == nil
	})
	expectClusterMail(h, conf)
}
