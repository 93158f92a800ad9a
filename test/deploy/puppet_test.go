package deploy

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// The exit codes of `puppet apply --detailed-exitcodes`.
const (
	puppetUnchanged = 0
	puppetChanged   = 2
	puppetFailed    = 4
)

func (h *host) puppet(manifest string, want int) string {
	h.t.Helper()
	h.write("/root/site.pp", manifest)
	out, err := h.try("puppet apply --detailed-exitcodes --color false --modulepath /root/package/usr/share/pillarbox/puppet /root/site.pp")
	code := 0
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		code = exit.ExitCode()
	} else {
		must(h.t, err)
	}
	if code != want {
		h.t.Fatalf("puppet exited with %d, want %d:\n%s", code, want, out)
	}
	return out
}

func TestPuppet(t *testing.T) {
	harness.Long(t)
	h := bootHost(t, "mx1")
	h.upload(buildPackage(t), "/root/1.0.deb")
	h.publish(h.path("/root/1.0.deb"))
	h.run("dpkg-deb -x /root/1.0.deb /root/package; apt-get update")

	h.puppet("include pillarbox", puppetChanged)
	h.expect("systemctl is-enabled pillarbox-mount; findmnt -no FSTYPE /mail", "enabled\nfuse.pillarbox")
	h.puppet("include pillarbox", puppetUnchanged)

	t.Log("A new package and new settings reload the mount.")
	finishWriting := h.startWriter()
	h.repack("1.1", "")
	manifest := `class { 'pillarbox':
		package_file => '/root/1.1.deb',
		settings     => { 'mount' => {
			'mountpoint' => '/mail', 'data' => '/var/lib/pillarbox/store', 'dirsync' => true, 'volume-depth' => 2,
			's3-domain'  => ['a.example', 'b.example'], 's3-access-log' => '/var/log/a "quoted\\" log',
		} },
	}`
	h.puppet(manifest, puppetChanged)
	h.expect(`dpkg-query -W -f '${Version}\n' pillarbox; ls /var/log/a\ *`, "1.1\n"+`/var/log/a "quoted\" log`)
	h.puppet(manifest, puppetUnchanged)

	if out := h.puppet(strings.Replace(manifest, "dirsync", "dirsink", 1), puppetFailed); !strings.Contains(out, "dirsink") {
		t.Fatalf("the error does not name the setting:\n%s", out)
	}
	h.expect("grep dirs /etc/pillarbox/pillarbox.toml", "dirsync = true")

	t.Log("Each run repeats a failed reload.")
	manifest = strings.Replace(manifest, "'dirsync' => true", "'key-file' => '/root/keys'", 1)
	h.puppet(manifest, puppetChanged|puppetFailed)
	h.puppet(manifest, puppetFailed)
	h.run("pillarbox key create --key-file /root/keys")
	h.puppet(manifest, puppetChanged)
	h.puppet(manifest, puppetUnchanged)
	finishWriting()
}
