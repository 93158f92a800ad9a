package deploy

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"pillarbox/test/harness"
)

const (
	floatingAddress = "10.77.0.100"
	checkMailHost   = "/usr/share/pillarbox/keepalived/check-mail-host"
)

// mailService is a site with two mail servers, whose users are on the control host.
type mailService struct {
	*site
	mail          ledger
	active, spare *host // the active server should have the floating address
}

// TestWalkthroughTwoServers moves a working mail server into a cluster, adds the floating address, and breaks the servers in turn.
func TestWalkthroughTwoServers(t *testing.T) {
	harness.Long(t)
	s := newOldSite(t)
	m := &mailService{site: s, active: s.hosts["s1"], spare: s.hosts["s2"]}
	m.followTwoServers()
	m.checkBackup()
	m.followMailService()
	m.killServer()
	m.killMount()
	m.cutOffServer()
	m.cutLink()
	m.loseBackupHost()
}

// oneCommand matches a line without a list, a substitution or a nested script. It may get a token or a file through a pipe.
var oneCommand = regexp.MustCompile(`^((echo TOKEN|ssh \w+ cat [\w.]+) \| )?([\w ./:-]|'[\w|/]+')+$`)

func (m *mailService) followTwoServers() {
	w := openWalkthrough(m.t, "two-servers.md", m.hosts)
	if len(w.steps) > 14 {
		m.t.Errorf("the page has %d commands, want at most 14", len(w.steps))
	}
	for _, s := range w.steps {
		if !oneCommand.MatchString(s.command) {
			m.t.Errorf("this line may hide several commands: %s", s.command)
		}
	}
	m.send("s1")
	m.awaitMail("s1")
	w.follow("1. Set up the first server", "2. Add the other machines")
	m.active.run("grep ^virtual_delivery_status_filter /usr/share/pillarbox/examples/postfix-main.cf >>/etc/postfix/main.cf; systemctl reload postfix")
	m.mail.deliverDuring(m.active, func() { w.follow("3. Move the mail", "4. Prepare the mail servers for outages") })
	w.follow("How you know that it worked")
	w.finish()

	m.active.run("pillarbox migrate /var/vmail /mail | grep 'can be retired'; rm -r /var/vmail")
	m.active.expect(`pillarbox usage --format json /mail | grep -c '"encrypted": true'`, "4")
	m.send("s1")
	m.awaitMail("s2")
	m.send("s2")
	m.awaitMail("s1")
}

func (m *mailService) checkBackup() {
	m.active.run(`systemctl is-active pillarbox-backup.timer; systemctl start pillarbox-backup
		pillarbox restore --from /backup` + withKeys + ` --account example.org/u0 --to /srv/u0
		diff -r /srv/u0/Maildir/cur /mail/example.org/u0/Maildir/cur`)
	m.spare.run("systemctl is-active pillarbox-backup.timer; grep 'inherit-retention = true' /etc/pillarbox/pillarbox.toml")
	m.spare.runScheduledBackup()
	m.spare.run("journalctl -u pillarbox-backup | grep 'no backup is due'")
}

// runScheduledBackup starts the unit that the timer starts.
func (h *host) runScheduledBackup() {
	h.t.Helper()
	h.run("systemctl start $(systemctl show -P Unit pillarbox-backup.timer); journalctl --sync")
}

// loseBackupHost kills the server that has written all backups so far.
func (m *mailService) loseBackupHost() {
	s2 := m.hosts["s2"]
	m.hosts["s1"].init.Kill()
	m.active, m.spare = s2, m.hosts["s1"]
	m.awaitService("the backup host dies")
	s2.run("pillarbox backup max-age 3s /mail")
	s2.runScheduledBackup()
	s2.run("pillarbox backup ls | tail -1 | grep ' s2 '")
	s2.run(`lost=$(ls -d /mail/example.org/u0/Maildir/cur/* | head -1); cp $lost /root/lost; rm $lost
		pillarbox restore /mail/example.org/u0
		for file in /mail/example.org/u0/Maildir/*/*; do cmp -s $file /root/lost && exit 0; done; exit 1`)
}

func (m *mailService) followMailService() {
	m.active.install("keepalived")
	m.spare.install("keepalived")
	w := openWalkthrough(m.t, "mail-service.md", m.hosts)
	m.spare.expect(checkMailHost+" /srv/disk0 || echo $?", "the store is not mounted\n10")
	m.spare.expect("systemctl stop postfix; "+checkMailHost+" || echo $?; systemctl start postfix", "Postfix does not listen on port 25\n13")
	w.follow("1. Start the floating address")
	m.awaitService("keepalived starts")
	w.follow("2. Add the second server")
	m.awaitSpare()
	w.follow("4. Try a failure")
	m.awaitTakeover("Dovecot stops")
	w.follow("How you know that it worked")
	w.finish()
	m.awaitSpare()
}

// killServer leaves accepted mail in the queue of the server that dies.
func (m *mailService) killServer() {
	dead := m.active
	dead.run("kill -STOP $(pidof qmgr)")
	m.control.run(`python3 -c 'import smtplib; smtplib.SMTP("` + floatingAddress + `", local_hostname="test").sendmail("", "u0@example.org", "Subject: queued\r\n\r\n")'`)
	dead.init.Kill()
	m.awaitTakeover("a server dies") // the ledger would report the queued message
	dead.boot()
	m.connect(dead)
	m.control.run(`timeout 180 python3 - <<END
import imaplib, time
imap = imaplib.IMAP4("` + floatingAddress + `")
imap.login("u0@example.org", "x")
while not (found := imap.select() and imap.search(None, "SUBJECT queued")[1][0].split()): time.sleep(1)
imap.store(found[0], "+FLAGS", r"\Deleted")
imap.expunge()
END`)
	m.awaitSpare()
}

// killMount freezes the mount below running mail servers, and then kills it. systemd restarts it.
func (m *mailService) killMount() {
	h := m.active
	h.run("systemctl kill --signal STOP pillarbox-mount")
	m.awaitTakeover("a mount hangs")
	h.run("systemctl is-active dovecot; systemctl kill --signal KILL pillarbox-mount; " + checkMailHost + " 2>&1 | grep 'the store'")
	m.awaitSpare()
}

// cutOffServer blocks only the cluster's traffic, so that the server still reaches its users and sends VRRP.
func (m *mailService) cutOffServer() {
	const rules = "for end in sport dport; do for to in %s witness; do ip rule %s to $(getent hosts $to | cut -d' ' -f1) ipproto tcp $end 7100-7110 blackhole; done; done"
	h, other := m.active, m.spare.name
	h.run(fmt.Sprintf(rules, other, "add"))
	m.awaitTakeover("a server loses the quorum")
	h.run(fmt.Sprintf(rules, other, "del"))
	m.awaitSpare()
}

// cutLink separates the servers. Both still reach the witness and the users, and the cluster chooses one.
func (m *mailService) cutLink() {
	isolate := func(state string) {
		m.control.run(fmt.Sprintf("for port in v%d v%d; do bridge link set dev $port isolated %s; done", m.active.init.Pid(), m.spare.init.Pid(), state))
	}
	isolate("on")
	harness.Eventually(m.t, "one server gives up", func() bool {
		m.active, m.spare = m.spare, m.active
		if m.spare.vrrpState() != "FAULT" {
			return false
		}
		_, err := m.active.try(checkMailHost)
		return err == nil
	})
	m.awaitService("the link between the servers fails")
	isolate("off")
	m.awaitSpare()
}

func (h *host) hasFloatingAddress() bool {
	return !h.init.Exited() && h.run("ip address show to "+floatingAddress) != ""
}

func (h *host) vrrpState() string {
	return h.run(`journalctl -o cat -u keepalived | sed -n 's/.*Entering \([A-Z]*\) STATE.*/\1/p' | tail -1`)
}

func (m *mailService) awaitTakeover(event string) {
	m.t.Helper()
	m.active, m.spare = m.spare, m.active
	m.awaitService(event)
}

// awaitService requires that only the active server has the floating address, and that mail flows through it.
func (m *mailService) awaitService(event string) {
	m.t.Helper()
	begin := time.Now()
	harness.Eventually(m.t, event+": users reach only "+m.active.name, func() bool {
		if !m.active.hasFloatingAddress() || m.spare.hasFloatingAddress() {
			return false
		}
		_, err := m.control.try("timeout 3 bash -c 'head -1 </dev/tcp/" + floatingAddress + "/25' | grep " + m.active.name)
		return err == nil
	})
	m.t.Logf("%s: waited %v for %s", event, time.Since(begin).Round(time.Second), m.active.name)
	m.send(floatingAddress)
	m.awaitMail(floatingAddress)
}

// awaitSpare waits until the spare server could take over. It must not take the address back.
func (m *mailService) awaitSpare() {
	m.t.Helper()
	harness.Eventually(m.t, "the cluster is healthy", func() bool {
		_, err := m.active.try("pillarbox health")
		return err == nil
	})
	harness.Eventually(m.t, m.spare.name+" is the spare server", func() bool { return m.spare.vrrpState() == "BACKUP" })
	m.awaitMail(m.spare.name)
}

// send submits some messages through SMTP.
func (m *mailService) send(server string) {
	m.t.Helper()
	var err error
	m.mail.sent, err = strconv.Atoi(m.control.run(fmt.Sprintf("python3 /root/mail.py send %d %s", m.mail.sent, server)))
	must(m.t, err)
}

// awaitMail waits until IMAP shows every message exactly once.
func (m *mailService) awaitMail(server string) {
	m.t.Helper()
	for expired := range harness.Poll() {
		if out, err := m.control.try(fmt.Sprintf("python3 /root/mail.py check %d %s", m.mail.sent, server)); err == nil {
			return
		} else if expired {
			m.t.Fatalf("IMAP on %s: %v\n%s", server, err, out)
		}
	}
}
