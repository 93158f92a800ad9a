package deploy

import (
	"testing"

	"pillarbox/test/harness"
)

// TestWalkthroughMigrate moves a working mail server into a store and out again, while mail arrives.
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
	mail.deliverDuring(h, func() { w.follow("Leave Pillarbox") })
	w.finish()
}
