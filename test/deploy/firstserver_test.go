package deploy

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// aliceClient logs in as the manual's user.
const aliceClient = `import imaplib
imap = imaplib.IMAP4_SSL("127.0.0.1", timeout=180)
imap.login("alice@example.org", "x")
`

// asAlice runs Python statements in an IMAP session.
func (h *host) asAlice(statements string) string {
	h.t.Helper()
	return h.run("python3 - <<'END'\n" + aliceClient + statements + "\nEND")
}

// expectSubjects requires exactly these messages, in alphabetical order, in a folder of Alice.
func (h *host) expectSubjects(folder, want string) {
	h.t.Helper()
	got := h.asAlice(`import email
imap.select("` + folder + `")
messages = (imap.fetch(n, "BODY.PEEK[]")[1][0][1] for n in imap.search(None, "UNDELETED")[1][0].split())
print(*sorted(email.message_from_bytes(m)["Subject"] for m in messages), sep=", ")`)
	if got != want {
		h.t.Fatalf("%s has %q, want %q", folder, got, want)
	}
}

func (h *host) awaitEmptyQueue() {
	h.t.Helper()
	harness.Eventually(h.t, "the queue is empty", func() bool { return h.run("sleep 1; postqueue -j") == "" })
}

// sendToAlice delivers a message, and returns its UID.
func (h *host) sendToAlice(subject string) int {
	h.t.Helper()
	h.run("echo Subject: " + subject + " | sendmail alice@example.org")
	h.awaitEmptyQueue()
	uid, err := strconv.Atoi(h.asAlice(`imap.select(); print(int(imap.uid("SEARCH", "SUBJECT", "` + subject + `")[1][0]))`))
	must(h.t, err)
	return uid
}

// copyFrom copies the contents of another host's directory.
func (h *host) copyFrom(other *host, dir string) {
	h.t.Helper()
	if out, err := exec.Command("cp", "-aT", other.path(dir), h.path(dir)).CombinedOutput(); err != nil {
		h.t.Fatalf("copy %s: %v\n%s", dir, err, out)
	}
}

// bootNewMachine returns a host with three empty disks, on which the first step of the first walkthrough has run.
func (d debian) bootNewMachine(t *testing.T, name string) *host {
	h := d.bootHost(t, name)
	h.run("printf '127.0.0.1 localhost\n" + h.addAddress() + " " + name + "\n' >/etc/hosts")
	h.installFirstServer()
	return h
}

// addNewMachine is bootNewMachine for a site of newAlertSite. The host's Postfix relays through the control host.
func (s *site) addNewMachine(d debian, name string) *host {
	h := d.bootHost(s.t, name)
	s.connect(h)
	h.run(hostsFile() + "; echo 10.77.0.1 example.net >>/etc/hosts; postconf 'relayhost=[example.net]'")
	h.installFirstServer()
	return h
}

func (h *host) installFirstServer() {
	h.run("true" + likeHardware)
	for _, dir := range []string{"/srv/disk0", "/backup/mail", "/media/usb"} {
		h.addBlockDevice(dir)
	}
	h.upload(buildPackage(h.t), "/root/pillarbox_1.0.deb")
	h.run("cd /root\n" + h.openGuide("first-server.md").take("1. Install the packages"))
	// The host's image already has the mail servers, so apt has neither configured nor started them.
	h.run("postconf myhostname=" + h.name + ".example.org default_transport=error; systemctl enable --now postfix dovecot")
}

// TestWalkthroughFirstServer follows a server from its installation, through backups and restores, to its loss.
func TestWalkthroughFirstServer(t *testing.T) {
	harness.Long(t)
	s := newAlertSite(t)
	s1, s2 := s.addNewMachine(debian13, "s1"), s.addNewMachine(debian13, "s2")
	s1.runTrialStore()
	followFirstServer(s1)
	s.control.awaitOutput("cat "+alertMailbox, "on s1: test message")
	followBackups(s1)
	followDeletedMail(s1)
	followHolds(s1)
	followLostSite(s1, s2)
}

// TestFirstServerOnDebian12 runs the same commands with the settings for Dovecot 2.3. Their output differs from the page's.
func TestFirstServerOnDebian12(t *testing.T) {
	harness.Long(t)
	h := newAlertSite(t).addNewMachine(debian12, "s1")
	w := h.openWalkthrough("first-server.md")
	createFirstServer(h, "On Debian 12", func(headings ...string) {
		for _, heading := range headings {
			for _, s := range w.section(heading) {
				h.run(w.script(s))
			}
		}
	})
}

// runTrialStore leaves the host as `make run` and the README's tour do.
func (h *host) runTrialStore() {
	h.upload("../../Makefile", "/root/Makefile")
	h.run(`mkdir -p /mail
		pillarbox up --data "$(sed -n 's/^TOUR_DATA = //p' /root/Makefile)" /mail &
		timeout 120 sh -c 'until mountpoint -q /mail; do sleep 0.2; done'
		mkdir -p /mail/example.org/alice
		kill $!; wait $!`)
}

func followFirstServer(h *host) {
	w := h.openWalkthrough("first-server.md")
	createFirstServer(h, "3. Configure the mail servers", w.follow)
	w.finish()
}

// createFirstServer takes Dovecot's settings from the section dovecot.
func createFirstServer(h *host, dovecot string, follow func(headings ...string)) {
	follow("2. Create the store")
	addMailServers(h, dovecot, follow)
	follow("5. Copy the key and the settings off site", "6. Check the host", "How you know that it worked")
	h.expectSubjects("INBOX", "Hello")
}

// createTrialServer is createFirstServer without encryption and alerts. It adds the backups afterwards.
func createTrialServer(h *host) {
	h.openGuide("first-server.md").run("A trial without backups")
	addMailServers(h, "3. Configure the mail servers", h.openWalkthrough("first-server.md").follow)
	h.run("pillarbox doctor --fix --yes --skip backups," + machineChecks)
	h.expectSubjects("INBOX", "Hello")
	w := h.openWalkthrough("backup.md")
	w.follow("Set up backups")
	w.save()
}

func addMailServers(h *host, dovecot string, follow func(headings ...string)) {
	g := h.openGuide("first-server.md")
	follow("3. Configure the mail servers")
	h.run("cat >/etc/dovecot/local.conf <<'END'\n" + g.take(dovecot) + "END")
	g.run("4. Add a user", "doveadm pw", "doveadm pw -p x")
	follow("4. Add a user")
	h.awaitEmptyQueue()
}

func followBackups(h *host) {
	w := h.openWalkthrough("backup.md")
	w.follow("Try a backup and a restore")
	for line := range strings.Lines(h.openGuide("backup.md").take("Backups")) {
		h.run("grep -Fx '" + strings.TrimSpace(line) + "' " + settingsFile)
	}
	w.finish("Set up backups")
}

func followDeletedMail(h *host) {
	const all = "Invoice 1, Invoice 2, Invoice 3"
	deleteTwo := func() {
		h.asAlice(`imap.select("Invoices")
for n in imap.search(None, 'NOT SUBJECT "Invoice 3"')[1][0].split()[::-1]:
    imap.store(n, "+FLAGS", "\\Deleted")
    imap.expunge()`)
		h.expectSubjects("Invoices", "Invoice 3")
	}
	w := h.openWalkthrough("restore.md")
	h.asAlice(`imap.create("Invoices")
for n in 1, 2, 3:
    imap.append("Invoices", "\\Seen", None, b"From: billing@example.com\r\nSubject: Invoice %d\r\n\r\nPlease remit\r\n" % n)`)
	w.time = printedTime.FindString(h.run("pillarbox backup 2>/dev/null"))
	deleteTwo()
	w.follow("Restore from the trash")
	h.expectSubjects("Invoices", all)

	deleteTwo()
	h.run("pillarbox trash purge --yes /mail/example.org/alice; pillarbox backup")
	w.follow("Restore mail from a backup")
	h.expectSubjects("Invoices", all)
	w.finish()
}

func followHolds(h *host) {
	w := h.openWalkthrough("holds.md")
	w.follow("Set a hold")
	w.follow("Export held mail", "Remove a hold")
	h.run("cd /srv/case-17; sha256sum -c SHA256SUMS; grep -rq 'Subject: Invoice 1' .")
	w.finish()
}

// lostSiteSections are the sections of recovery.md that TestWalkthroughBucketRepair leaves out.
var lostSiteSections = []string{
	"1. Find the backup", "2. Restore the store", "3. Mount the store", "4. Start the mail servers",
	"5. Resume the backups", "6. Check the site",
}

func followLostSite(lost, h *host) {
	lost.run("systemctl start pillarbox-backup")
	lostUID := lost.sendToAlice("Lost")
	h.copyFrom(lost, "/backup/mail")
	h.copyFrom(lost, "/media/usb")
	lost.init.Kill()

	w := h.openWalkthrough("recovery.md")
	w.follow(lostSiteSections...)
	if uid := h.sendToAlice("New"); uid <= lostUID {
		h.t.Errorf("a new message has the UID %d, but a lost one had %d", uid, lostUID)
	}
	h.expectSubjects("INBOX", "Hello, New")
	h.expectSubjects("Invoices", "Invoice 1, Invoice 2, Invoice 3")
	h.run("systemctl is-active pillarbox-backup.timer; systemctl start pillarbox-backup")
	w.save()
}
