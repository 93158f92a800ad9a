package deploy

import (
	"fmt"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

const handWrittenUnit = `[Service]
Type=notify
ExecStart=/usr/local/bin/pillarbox up --data /var/lib/pillarbox /mail
KillMode=mixed
[Install]
WantedBy=multi-user.target
`

// TestPackagedUnits follows docs/guides/manual-setup.md under a real systemd.
func TestPackagedUnits(t *testing.T) {
	harness.Long(t)
	deb := buildPackage(t)
	for name, test := range map[string]func(*host){"migration": migrateToPackage, "cluster": clusterByHand, "backup": backupByTimer} {
		t.Run(name, func(t *testing.T) {
			h := bootHost(t, "s1")
			h.upload(deb, "/root/1.0.deb")
			test(h)
		})
	}
}

func migrateToPackage(h *host) {
	h.write("/etc/systemd/system/pillarbox.service", handWrittenUnit)
	h.write("/etc/systemd/system/dovecot.service", "[Service]\nExecStart=/bin/sleep infinity\n")
	h.run(`dpkg-deb -x /root/1.0.deb /root/old; install /root/old/usr/bin/pillarbox /usr/local/bin/
		mkdir /mail; systemctl enable --now pillarbox
		mkdir -p /mail/example.org/alice; echo hello >/mail/example.org/alice/message
		dpkg -i /root/1.0.deb
		systemctl disable --now pillarbox; rm /etc/systemd/system/pillarbox.service /usr/local/bin/pillarbox`)
	// The default settings must not mount an empty store in place of the existing one.
	h.expect("systemctl start pillarbox-mount 2>/dev/null || systemctl show --value -p ExecMainStatus -p SubState pillarbox-mount", "2\nfailed")

	h.run(`sed -i 's|/var/lib/pillarbox/store|/var/lib/pillarbox|' /etc/pillarbox/pillarbox.toml
		install -D -m 0644 /usr/share/pillarbox/examples/systemd-drop-in.conf /etc/systemd/system/dovecot.service.d/pillarbox.conf
		systemctl daemon-reload; systemctl start dovecot`)
	h.expect("cat /mail/example.org/alice/message", "hello")
	expectDashboard(h)

	before := h.invocations()
	h.repack("1.1", "")
	h.run("dpkg -i /root/1.1.deb")
	if after := h.invocations(); after != before {
		h.t.Errorf("the upgrade restarted a service:\n%s\nwas:\n%s", after, before)
	}

	h.expect("exec </mail/example.org/alice/message; systemctl reload pillarbox-mount; cat", "hello")
	if after := h.invocations(); after != before {
		h.t.Errorf("the reload restarted a service:\n%s\nwas:\n%s", after, before)
	}

	h.run("sync /mail/example.org/alice/message; systemctl kill --kill-whom=main --signal=KILL pillarbox-mount")
	harness.Eventually(h.t, "systemd replaces the killed supervisor", func() bool {
		return h.run("systemctl show --value -p NRestarts -p SubState pillarbox-mount") == "1\nrunning"
	})
	h.expect("systemctl start dovecot; cat /mail/example.org/alice/message", "hello")

	h.run("dpkg --purge pillarbox")
	h.expect("findmnt /mail || systemctl show --value -p ActiveState dovecot", "inactive")
	h.run("/root/old/usr/bin/pillarbox fsck --data /var/lib/pillarbox")
}

// backupByTimer follows docs/guides/backup.md, with a schedule that is due at once.
func backupByTimer(h *host) {
	h.run(`dpkg -i /root/1.0.deb; cd /etc/pillarbox
		mkdir -p /mail /backup/mail; pillarbox key create --key-file mail.keys
		sed -i '/^#\[backup\]/,/^#data/s/^#\([^ ]\)/\1/' pillarbox.toml
		systemctl enable --now pillarbox-mount
		mkdir -p /mail/example.org/alice; echo hello >/mail/example.org/alice/message; sync /mail/example.org/alice/message`)
	h.write("/etc/systemd/system/pillarbox-backup.timer.d/soon.conf", "[Timer]\nOnCalendar=\nOnCalendar=*:*:0/3\nRandomizedDelaySec=0\nAccuracySec=1ms\n")
	h.run("systemctl daemon-reload; systemctl enable --now pillarbox-backup.timer")
	awaitJournal := func(text string) {
		harness.Eventually(h.t, "the journal of the backup has "+text, func() bool {
			return strings.Contains(h.run("journalctl -u pillarbox-backup"), text)
		})
	}
	awaitJournal("starting the backup")
	awaitJournal("Finished pillarbox-backup.service")
	h.expect(`pillarbox rebuild --from /backup/mail --key-file /etc/pillarbox/mail.keys --account example.org/alice --to /root/alice >/dev/null 2>&1
		cat /root/alice/message`, "hello")

	// The timer also starts the run after a failed one.
	h.run("systemctl stop pillarbox-mount")
	awaitJournal("Failed to start pillarbox-backup.service")
	h.run("systemctl start pillarbox-mount")
	harness.Eventually(h.t, "a later backup succeeds", func() bool {
		return h.run("systemctl show --value -p ActiveState pillarbox-backup.service") == "inactive"
	})
}

func clusterByHand(h *host) {
	h.run(`dpkg -i /root/1.0.deb
		pillarbox init --data /var/lib/pillarbox/mon --addr 127.0.0.1:7100
		systemctl enable --now pillarbox-mon`)
	for i, dir := range []string{"/home/disk", "/usr/local/disk", "/var/tmp/disk"} {
		h.run(fmt.Sprintf(`cat >>/etc/pillarbox/pillarbox.toml <<END
[osd.disk-%d]
data = "%s"
addr = "127.0.0.1:711%[1]d"
host = "h%[1]d"
token-file = "/etc/pillarbox/osd.token"
END
			pillarbox token create osd | install -o pillarbox -m 0600 /dev/stdin /etc/pillarbox/osd.token
			install -d -o pillarbox -g pillarbox -m 0700 %[2]s
			systemctl enable --now pillarbox-osd@disk-%[1]d
			rm /etc/pillarbox/osd.token; test -e %[2]s/cluster.json`, i, dir))
	}
	// A single-node store is the external pool.
	h.write("/etc/pillarbox/cloud.json", `{"type": "s3", "endpoint": "http://127.0.0.1:7480", "bucket": "bodies", "region": "us-east-1",
		"path_style": "true", "access_key": "TESTACCESSKEY0000000", "secret_key": "secret-of-the-test-pool"}`)
	h.run(`pillarbox mount --data /srv/cloud /mnt; mkdir /mnt/bodies
		echo secret-of-the-test-pool | pillarbox s3 user create alice --data /srv/cloud --access-key TESTACCESSKEY0000000 --secret-key-file -
		pillarbox s3 grant bodies alice write --data /srv/cloud`)
	h.run(`cd /etc/pillarbox
		sed -i -e '/^#\[backup\]/,$d' -e '/^#key-file\|^#pool\|^#conf/s/#//; /pillarbox.store/d' -e '/^\[s3\]/a addr = "127.0.0.1:80"\nkey-file = "/etc/pillarbox/mail.keys"' pillarbox.toml
		pillarbox key create --key-file mail.keys
		chown pillarbox: mail.keys cloud.json
		pillarbox pool create cloud --type s3 --config cloud.json
		pillarbox set shipped
		for name in client s3 ship-conf; do pillarbox token create client client.$name | pillarbox join --conf /var/lib/pillarbox/$name; done
		mkdir /mail
		systemctl enable --now pillarbox-mount pillarbox-s3 pillarbox-ship
		mkdir -p /mail/example.org/alice; echo hello >/mail/example.org/alice/message; sync /mail/example.org/alice/message`)
	harness.Eventually(h.t, "shipping begins", func() bool {
		_, err := h.try("journalctl -u pillarbox-ship | grep msg=shipping")
		return err == nil
	})
	h.expect("ps -o user:9= -C pillarbox | grep -c pillarbox", "6")
	h.expect("ss -Hltn sport = :80 | wc -l", "1")
	expectDashboard(h)

	h.run("dpkg --purge pillarbox")
	h.expect("systemctl list-units --plain --no-legend --state=active,failed 'pillarbox*.service'; find /etc/systemd -name 'pillarbox*'", "")
	h.run("test -s /etc/pillarbox/mail.keys; test -s /etc/pillarbox/cluster.json")
}

// fetchPage logs in to the dashboard and prints a page.
const fetchPage = `import sys, urllib.parse, urllib.request
browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
form = urllib.parse.urlencode({"token": open("/var/lib/pillarbox-dashboard/token").read().strip()})
browser.open("http://127.0.0.1:7490/login", form.encode())
sys.stdout.buffer.write(browser.open("http://127.0.0.1:7490" + sys.argv[1]).read())
`

// expectDashboard starts the service with the packaged settings and looks for the account.
func expectDashboard(h *host) {
	h.write("/root/fetch.py", fetchPage)
	h.run("systemctl enable --now pillarbox-dashboard")
	harness.Eventually(h.t, "the dashboard lists the account", func() bool {
		return strings.Contains(h.run("python3 /root/fetch.py /accounts"), "example.org/alice")
	})
	if page := h.run("python3 /root/fetch.py /"); !strings.Contains(page, "% used") {
		h.t.Errorf("the overview shows no capacity:\n%s", page)
	}
}
