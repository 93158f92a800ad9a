package deploy

import (
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// awaitOutput waits until a script prints a text, whatever its exit code.
func (h *host) awaitOutput(script, text string) {
	h.t.Helper()
	harness.Eventually(h.t, script+" prints "+text, func() bool {
		out, _ := h.try("sleep 1; " + script)
		return strings.Contains(out, text)
	})
}

// TestWalkthroughReboot reboots one of two servers while the other receives mail.
func TestWalkthroughReboot(t *testing.T) {
	harness.Long(t)
	s, mail := newSite(t), &ledger{}
	s1, s2, witness, mx := s.addServer("s1"), s.addServer("s2"), s.addServer("witness"), s.addServer("mx1")
	const setup = "pillarbox setup --disk /srv/disk0 --mount /mail"
	s1.refuses("pillarbox host reboot", "in no cluster")
	s1.change("umount /srv/disk0; " + setup) // a disk in memory would not survive
	s2.change(setup + " --join " + s1.token())
	witness.change("pillarbox setup --witness --join " + s1.token())
	w := openWalkthrough(t, "maintenance.md", s.hosts)

	s2.run("systemctl stop pillarbox-mount")
	s2.awaitOutput("pillarbox health detail", "the mount of /mail on host s2 is down")
	s1.run("pillarbox osd ok-to-stop --wait 2min --allow-last-mail-host s1")
	w.section("If the reboot is refused")[0].fails = true
	w.follow("If the reboot is refused")
	s2.change("systemctl disable pillarbox-mount; pillarbox setup")
	s2.change(setup)

	s1.refuses("pillarbox host reboot s2", "argument")
	s1.refuses("mkdir /root/fake; ln -s /bin/false /root/fake/systemctl; PATH=/root/fake:$PATH pillarbox host reboot --wait 2min", "is not rebooting")
	s2.run("pillarbox osd ok-to-stop s2")

	s2.startMailServers()
	mail.deliverDuring(s2, func() {
		steps := w.section("Reboot a server")
		w.run(steps[0])
		s2.refuses("pillarbox host reboot --wait 0s", "s1 reserved by")
		must(t, s1.init.Wait())
		s2.awaitOutput("pillarbox health | grep -cE 'MON_DOWN|OSD_DOWN|MOUNT_DOWN'", "3")
		s2.expect("pillarbox health 2>/dev/null | grep -v '(planned)$'", "HEALTH_WARN")
		steps[1].fails = true
		w.run(steps[1])
		s1.boot()
		s.connect(s1)
		s2.awaitOutput("pillarbox health", "HEALTH_OK")
		s2.run("pillarbox osd ok-to-stop --wait 2min s2")
	})

	mx.run("pillarbox setup --mount /mail --join " + s1.token())
	mx.refuses("pillarbox host reboot", "ok-to-stop --reserve mx1")
	s1.awaitOutput("pillarbox client ls", "client.mx1")
	w.follow("Reboot a mail host")
	mx.run("systemctl stop pillarbox-mount")
	s1.awaitOutput("pillarbox health", "1 mount down (planned)")
	s1.refuses("pillarbox osd ok-to-stop s1", "mx1 reserved by")
	mx.run("systemctl start pillarbox-mount")
	s1.run("pillarbox osd ok-to-stop --wait 2min s1")
	w.save()

	s2.run("systemctl stop pillarbox-mon")
	witness.run("systemctl stop pillarbox-mon")
	w = openWalkthrough(t, "troubleshooting.md", s.hosts)
	w.section("The monitors have no quorum")[0].fails = true
	w.follow("The monitors have no quorum")
	w.finish()
}
