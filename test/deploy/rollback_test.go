package deploy

import (
	"testing"

	"pillarbox/test/harness"
)

// TestWalkthroughRollbackAndErase follows both pages on a first server with hourly backups.
func TestWalkthroughRollbackAndErase(t *testing.T) {
	harness.Long(t)
	h := debian13.bootNewMachine(t, "s1")
	createTrialServer(h)
	h.expect("systemctl show -P TimersCalendar pillarbox-backup.timer; systemctl show -P TimersMonotonic pillarbox-backup.timer | grep -c USec=1h; pillarbox backup max-age /mail", "2\nmaximum age  3h0m0s")

	w := h.openWalkthrough("rollback.md")
	w.time = printedTime.FindString(h.run("pillarbox backup 2>/dev/null"))
	h.asAlice(`imap.create("Hidden")
imap.select("INBOX")
imap.uid("MOVE", "1:*", "Hidden")`)
	h.run("echo thief@example.net >/mail/example.org/alice/.forward")
	h.sendToAlice("New")
	w.follow("Roll back")
	h.expectSubjects("INBOX", "Hello, New")
	w.finish()

	w = h.openWalkthrough("erase.md")
	w.follow("Erase an account", "Cancel an erasure")
	h.run("pillarbox restore /mail/example.org/alice")
	h.expectSubjects("INBOX", "Hello, New") // from the backup that the rollback has written last
	w.finish()
}
