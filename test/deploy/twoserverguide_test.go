package deploy

import (
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestTwoServerGuide runs the examples for a site without a witness, on servers that were set up in single steps.
func TestTwoServerGuide(t *testing.T) {
	harness.Long(t)
	s := newSite(t, "s1", "s2", "witness")
	s1, s2, witness := s.hosts["s1"], s.hosts["s2"], s.hosts["witness"]
	for _, h := range s.hosts {
		h.upload(buildPackage(t), "/root/1.0.deb")
		h.run("dpkg -i /root/1.0.deb")
	}
	g := s1.openGuide("two-servers.md")

	s1.openGuide("manual-setup.md").run("Create the first monitor")
	s.followAddMonitor(s2, "mon.b")
	for _, h := range []*host{s1, s2} {
		manual := h.openGuide("manual-setup.md")
		h.setTable(manual.take("Add OSDs", "s2:", h.name+":"))
		s.followJoin(h, manual.take("Add OSDs"))
	}
	s1.run("pillarbox set manual-failover")
	for _, h := range []*host{s1, s2} {
		h.setTable(h.openGuide("install.md").take("Services and settings"))
		s.followJoin(h, h.openGuide("manual-setup.md").take("Add mail hosts", "mx1", h.name))
	}
	s1.expectCluster(2, 2)
	s2.run(guideMail + "pillarbox import /srv/restore/example.org /mail/example.org")

	const daemons = " pillarbox-mon pillarbox-osd@disk0"
	s2.run("systemctl stop" + daemons)
	s1.write("/root/failover", g.take("Manual failover"))
	s1.run("echo s2 | script -qec 'sh /root/failover' /dev/null") // the prompt needs a terminal
	s1.run("pillarbox import /mail/example.org/alice /mail/example.org/bob")
	s2.run("systemctl start" + daemons)
	g.run("Manual failover")
	s1.expectCluster(2, 2)

	witness.run(g.take("Without a witness", "TOKEN", s1.run("pillarbox token create host")))
	s1.expectCluster(3, 3)
	s1.run("systemctl stop" + daemons)
	s2.run("pillarbox import /mail/example.org/bob /mail/example.org/carol")
	expectMail(s2, "/mail/example.org/carol")
	g.requireAllUsed()
}

func (s *site) followAddMonitor(h *host, name string) {
	g := h.openGuide("manual-setup.md")
	h.setTable("[mon]\ndata = \"/var/lib/pillarbox/mon\"\n" + g.take("Add monitors", "s2:", h.name+":"))
	s.followJoin(h, g.take("Add monitors", "mon.b", name))
}

// followJoin runs an example's first command on s1, and the others on h with the token that it printed.
func (s *site) followJoin(h *host, example string) {
	s.t.Helper()
	create, join, _ := strings.Cut(example, "\n")
	h.run(strings.Replace(join, "TOKEN", s.hosts["s1"].run(create), 1))
}
