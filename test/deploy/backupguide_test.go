package deploy

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

const backupSetUp, backupDrill = "Set up nightly backups", "Try a backup and a restore"

func inBackupWalkthrough(b codeBlock) bool {
	return b.heading == backupSetUp || b.heading == backupDrill
}

// inBucketWalkthrough selects the examples that TestBackupGuideOnBucket in test/outside checks.
func inBucketWalkthrough(b codeBlock) bool {
	return slices.Contains([]string{"Back up to a bucket", "Protect the bucket with Object Lock", "Recover deleted or overwritten backups"}, b.heading)
}

func TestBackupWalkthrough(t *testing.T) {
	harness.Long(t)
	h := bootServer(t)
	g := h.openGuide("backup.md")
	g.unused = slices.DeleteFunc(g.unused, func(b codeBlock) bool { return !inBackupWalkthrough(b) })
	h.run("mkdir -p /backup/mail /media/usb; mount -t tmpfs backup /backup/mail; mount -t tmpfs usb /media/usb" + guideMail)
	h.change("pillarbox setup --disk /srv/disk0 --mount /mail")
	h.run("pillarbox import /srv/restore/example.org /mail/example.org")

	g.run(backupSetUp)
	must(t, g.transcript(backupSetUp))
	g.run(backupSetUp)
	numbers := regexp.MustCompile(`\d[\d.]*( (\wi)?B)? *`)
	for range 3 {
		command, want, _ := strings.Cut(strings.TrimPrefix(g.output(backupDrill), "# "), "\n")
		got := h.run("TZ=UTC " + command + " 2>/dev/null")
		t.Logf("%s\n%s", command, got)
		if !slices.Equal(strings.Fields(numbers.ReplaceAllString(got, "0")), strings.Fields(numbers.ReplaceAllString(want, "0"))) {
			t.Errorf("the guide shows\n%s", want)
		}
	}
	expectMail(h, "/srv/drill")
	g.requireAllUsed()
}
