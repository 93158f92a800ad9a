package deploy

import (
	"slices"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestAnsibleTwoServers deploys two servers with manual failover, and then adds a witness.
func TestAnsibleTwoServers(t *testing.T) {
	harness.Long(t)
	s := newSite(t, "s1", "s2", "s3")
	const servers = `
		[pillarbox_mons]
		s[1:2]
		[pillarbox_osds]
		s[1:2]
		[pillarbox_osds:vars]
		pillarbox_disks=["/srv/disk0"]
		[pillarbox_mounts]
		s1
		[all:vars]
		pillarbox_package_file=1.0.deb
	`
	s.inventory(servers)
	s.refuse("site.yml", "or two with a host in pillarbox_witnesses or pillarbox_manual_failover")
	s.inventory(servers + "[pillarbox_witnesses]\ns3")
	s.refuse("site.yml", "the witness s3 must also be in pillarbox_mons")

	s.inventory(servers + "pillarbox_manual_failover=true")
	s.apply("site.yml")
	s1, s2 := s.hosts["s1"], s.hosts["s2"]
	s1.expectCluster(2, 2)
	s1.run("echo hello >/mail/first; sync /mail/first")
	s2.run("systemctl stop pillarbox-mon pillarbox-osd@disk0")
	s1.run("pillarbox failover --yes s2; echo alone >/mail/second; sync /mail/second")
	s2.run("systemctl start pillarbox-mon pillarbox-osd@disk0")
	s2.run("pillarbox failback")
	s1.expectCluster(2, 2)

	s.inventory(servers + "[pillarbox_mons]\ns3\n[pillarbox_witnesses]\ns3")
	s.apply("site.yml")
	if st := s1.expectCluster(3, 3); !st.OSDs[2].Witness || slices.Contains(st.Flags, objstore.FlagManualFailover) {
		t.Fatalf("osd.2 should be the witness, and the flag should be gone: %+v, %v", st.OSDs[2].OSDInfo, st.Flags)
	}
	s1.run("systemctl stop pillarbox-mon pillarbox-osd@disk0")
	s1.expect("echo later >/mail/third; sync /mail/third; cat /mail/first /mail/second", "hello\nalone")
}
