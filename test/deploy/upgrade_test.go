package deploy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// outage is the time of a unit's last restart on the monotonic clock, which all hosts share.
type outage struct {
	name     string
	from, to int64
}

func (h *host) lastOutage(unit string) outage {
	h.t.Helper()
	o := outage{name: h.name + " " + unit}
	_, err := fmt.Sscan(h.run("for p in Exit Enter; do systemctl show --value --property Active${p}TimestampMonotonic "+unit+"; done"), &o.from, &o.to)
	must(h.t, err)
	return o
}

// expectRolled checks that all instances of the units restarted after a time, one at a time, in
// the order of the units. It returns the end of the last restart.
func (s *site) expectRolled(after int64, units ...string) int64 {
	s.t.Helper()
	for _, unit := range units {
		names := []string{"s1", "s2", "s3"}
		if unit == "pillarbox-s3" {
			names = []string{"s3", "mx1"}
		}
		var outages []outage
		for _, name := range names {
			outages = append(outages, s.hosts[name].lastOutage(unit))
		}
		slices.SortFunc(outages, func(a, b outage) int { return int(a.from - b.from) })
		for _, o := range outages {
			if o.from <= after || o.to < o.from {
				s.t.Fatalf("%s did not restart after %d: %+v", o.name, after, outages)
			}
			after = o.to
		}
	}
	return after
}

func TestAnsibleUpgrades(t *testing.T) {
	harness.Long(t)
	const monitor, osd = "pillarbox-mon", "pillarbox-osd@disk0"
	s := newSite(t, "s1", "s2", "s3", "mx1")
	s1, s2, s3, mx1 := s.hosts["s1"], s.hosts["s2"], s.hosts["s3"], s.hosts["mx1"]
	for _, h := range s.hosts {
		h.publish(s.control.path("/root/1.0.deb"))
	}
	const newCertificate = "cd /root; openssl req -x509 -newkey ed25519 -nodes -subj /CN=mx1 -keyout s3.key -out s3.crt"
	s.control.run(newCertificate)
	inventory := storageHosts + `
		[pillarbox_mounts]
		mx1
		[pillarbox_gateways]
		s3
		mx1
		[all:vars]
		pillarbox_s3_tls_cert="{{ inventory_dir }}/s3.crt"
		pillarbox_s3_tls_key=s3.key
		pillarbox_gateway_pause=1
		pillarbox_volume_depth=1
	`
	s.inventory(inventory)
	if out := s.apply("site.yml"); !strings.Contains(out, "HEALTH_OK") {
		t.Fatalf("the new cluster is not healthy:\n%s", tail(out))
	}
	mx1.run(`pillarbox status --format json /mail | grep '"volume_depth": 1'`)
	finishWriting := mx1.startWriter()
	mount := mx1.run("systemctl show --property InvocationID pillarbox-mount")

	t.Log("A misspelled setting reaches no settings file.")
	s.inventory(inventory + `pillarbox_osd_settings={"log-fromat": "json"}`)
	s.fail("site.yml --limit s1", "log-fromat", "log-format")
	s1.expect("grep -c log-fromat /etc/pillarbox/pillarbox.toml || true", "0")

	t.Log("A changed setting waits while another OSD is down, and the next run applies it.")
	s.inventory(inventory + `pillarbox_osd_settings={"log-format": "json"}`)
	s3.run("systemctl stop " + osd)
	harness.Eventually(t, "the OSD is down", func() bool { return strings.Contains(s1.run("pillarbox health detail || true"), "OSD_DOWN") })
	before := s1.invocations() + s2.invocations()
	s.fail("site.yml --limit '!s3' -e pillarbox_timeout=2", "ok-to-stop", `"rc": 11`)
	if after := s1.invocations() + s2.invocations(); after != before {
		t.Fatalf("services were restarted:\n%s\nbecame\n%s", before, after)
	}
	s.inventory(inventory + `pillarbox_osd_settings={"log-format": "json"}` + "\n" + `pillarbox_mount_settings={"metrics": "127.0.0.1:9310", "cache-dir": "/var/cache/mail", "options": "noexec"}`)
	s.control.run(newCertificate)
	if out := s.apply("site.yml"); !strings.Contains(out, "only after a restart of pillarbox-mount") {
		t.Fatalf("the run does not say that noexec needs a restart:\n%s", tail(out))
	}
	rolled := s.expectRolled(0, osd, "pillarbox-s3")
	s.control.run("openssl s_client -connect mx1:7480 -CAfile /root/s3.crt -verify_return_error </dev/null")
	for _, h := range []*host{s1, s2, s3} {
		h.run(`journalctl --unit ` + osd + ` | grep '"msg":"serving"'`)
	}
	mx1.run("ss -Hltn | grep 127.0.0.1:9310; ls -A /var/cache/mail | grep .")

	t.Log("An upgrade stops at the first daemon that fails.")
	s.control.repack("1.1", `printf '#!/bin/sh\n[ "$1 $2" != "mon --settings" ] || { echo cannot start today; exit 6; }\nexec /usr/bin/pillarbox.real "$@"\n' >wrapper
		mv usr/bin/pillarbox usr/bin/pillarbox.real; chmod 755 wrapper; mv wrapper usr/bin/pillarbox`)
	s.fail("upgrade.yml -e pillarbox_package_file=1.1.deb", "pillarbox-mon failed to restart", "cannot start today")
	const version = "dpkg-query -W -f '${Version}' pillarbox"
	for _, h := range []*host{s2, s3, mx1} {
		h.expect(version, "1.0")
	}
	s.refuse("site.yml", "site.yml does not replace the package")

	t.Log("Another package rolls through. On s1 it is a downgrade.")
	s.control.repack("1.0.1", "")
	for _, h := range s.hosts {
		h.publish(s.control.path("/root/1.0.1.deb"))
	}
	s.apply("upgrade.yml -e pillarbox_version=1.0.1 -e pillarbox_allow_downgrade=true")
	s.expectRolled(rolled, monitor, osd, "pillarbox-s3")
	for _, h := range s.hosts {
		h.expect(version, "1.0.1")
	}
	mx1.expect("systemctl show --property InvocationID pillarbox-mount", mount)
	mx1.expect(`readlink /proc/$(pillarbox status --format json /mail | python3 -c 'import json, sys; print(json.load(sys.stdin)["worker_pid"])')/exe`, "/usr/bin/pillarbox")
	finishWriting()
	s.unchanged(s.apply("upgrade.yml -e pillarbox_version=1.0.1"))
	s1.expectCluster(3, 3)
}
