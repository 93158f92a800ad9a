package deploy

import (
	"testing"

	"pillarbox/test/harness"
)

// TestWalkthroughMigrate moves a working mail server into a store while mail arrives. The server then loses its package, gets it back, and leaves.
func TestWalkthroughMigrate(t *testing.T) {
	harness.Long(t)
	h, mail := bootServer(t), &ledger{}
	h.run(likeHardware + oldMailServers)
	h.useBlockDevice()
	h.addBlockDevice("/backup/mail")
	h.addBlockDevice("/media/usb")
	h.write("/root/mail.py", mailClient)
	mail.deliverDuring(h, func() {})

	w := h.openWalkthrough("import.md")
	w.follow("What you need", "1. Check")
	mail.deliverDuring(h, func() {
		w.follow("2. Move one account", "3. Move the rest", "4. Point the mail servers at the store")
	})
	w.follow("How you know that it worked")
	h.run("find /var/vmail -mindepth 1 -delete")
	mail.check(h)
	w.finish()

	h.purgeTooEarly()
	h.run("cp " + settingsFile + ".saved " + settingsFile + `
		timeout 600 systemctl enable --now pillarbox-mount pillarbox-mon pillarbox-osd@disk0 pillarbox-backup.timer
		systemctl restart postfix dovecot`)
	mail.deliverDuring(h, func() {
		h.run(moveBack + ` --settle 1s; sed -i 's|/mail\b|/var/vmail|' /etc/postfix/main.cf /etc/dovecot/local.conf; systemctl reload postfix dovecot
			pillarbox leave; pillarbox leave`)
	})
	h.run("timeout 600 pillarbox setup --mount /mail; test -L /mail/example.org/u0; dpkg --purge pillarbox")
	h.expectNoTrace()
	mail.check(h)
}
