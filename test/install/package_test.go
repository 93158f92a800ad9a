package install

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// buildPackage runs `make deb` or `make rpm`, and returns the package.
func buildPackage(t *testing.T, format, version string) string {
	t.Helper()
	dist := t.TempDir()
	output(t, exec.Command("make", "-C", "../..", format, "VERSION="+version, "DIST="+dist))
	files, err := filepath.Glob(dist + "/pillarbox?" + version + "*." + format)
	if check(t, err); len(files) != 1 {
		t.Fatalf("make %s wrote %v", format, files)
	}
	return files[0]
}

// checkLifecycle installs, delivers, upgrades, removes everything and installs again. The arguments are scripts.
func checkLifecycle(h *host, install, upgrade, remove string) {
	t := h.t
	h.run("%s", install)
	contains(t, h.run("getent passwd pillarbox; man -w pillarbox-osd pillarbox.toml mount.pillarbox"), "/usr/sbin/nologin", "man5/pillarbox.toml.5.gz")
	if enabled := h.run("find /etc/systemd -name 'pillarbox*'"); enabled != "" {
		t.Errorf("installing enabled %s", enabled)
	}
	h.run(`mkdir /mail
		pillarbox key create --key-file /etc/pillarbox/mail.keys
		sed -i '/^\[mount\]/a s3 = "off"\nencrypt = true\nkey-file = "/etc/pillarbox/mail.keys"' /etc/pillarbox/pillarbox.toml`)
	mount := h.start("pillarbox-mount")
	h.deliver()

	h.run("%s\ngrep -q '^encrypt = true' /etc/pillarbox/pillarbox.toml", upgrade)
	h.readMail()
	check(t, mount.Stop())

	const checksums = "find /var/lib/pillarbox /etc/pillarbox/mail.keys -type f -exec sha256sum {} + | sort"
	h.run("systemctl enable pillarbox-mount pillarbox-osd@a")
	before := h.run(checksums)
	h.run("%s", remove)
	if after := h.run(checksums); after != before {
		t.Errorf("the removal changed mail or keys:\n%s\nwere:\n%s", after, before)
	}
	const installed = "find /usr/{,local/}{bin,lib/systemd,share/man} /usr/sbin /etc/systemd -name '*pillarbox*' 2>/dev/null || true"
	if left := h.run(installed); left != "" {
		t.Errorf("the removal left:\n%s", left)
	}

	h.run("%s", install)
	t.Cleanup(func() { h.run("! mountpoint -q /mail || pillarbox umount /mail") })
	h.run("mount -t pillarbox pillarbox:/var/lib/pillarbox/store /mail -o s3=off,key-file=/etc/pillarbox/mail.keys")
	h.readMail()
}

func TestDeb(t *testing.T) {
	harness.Long(t)
	first, second := buildPackage(t, "deb", "1.0"), buildPackage(t, "deb", "1.1")
	h := newHost(t, filepath.Dir(first), filepath.Dir(second))
	checkLifecycle(h, "dpkg -i "+first, "dpkg -i "+second+"; grep -q go-fuse /usr/share/pillarbox/THIRD-PARTY-NOTICES; pillarbox version | grep '^pillarbox 1.1 '", "dpkg --purge pillarbox")
}

func TestRPM(t *testing.T) {
	harness.Long(t)
	first, second := buildPackage(t, "rpm", "1.0"), buildPackage(t, "rpm", "1.1")
	h := newHost(t, filepath.Dir(first), filepath.Dir(second))
	const rpm = "rpm --force-debian --nodeps " // this machine's libraries are not in rpm's database
	checkLifecycle(h, rpm+"-i "+first, rpm+"-U "+second+"; grep -q go-fuse /usr/share/pillarbox/THIRD-PARTY-NOTICES; pillarbox version | grep '^pillarbox 1.1 '", rpm+"-e pillarbox")
}

// The clone has the last commit, without uncommitted changes.
func TestInstallFromClone(t *testing.T) {
	harness.Long(t)
	root, err := harness.Root()
	check(t, err)
	clone := t.TempDir()
	output(t, exec.Command("git", "clone", "--quiet", "--depth", "1", "file://"+root, clone))
	dirs := strings.Split(strings.TrimSpace(output(t, exec.Command("go", "env", "GOROOT", "GOCACHE", "GOMODCACHE"))), "\n")
	h := newHost(t, append(dirs, clone)...)
	h.run("mkdir -p %[1]s; mount --bind %[2]s %[1]s", root, clone) // Go's build cache depends on the path
	inClone := "PATH=" + dirs[0] + "/bin:$PATH GOCACHE=" + dirs[1] + " GOMODCACHE=" + dirs[2] + " make -C " + root
	checkLifecycle(h, inClone+" install", inClone+" install", inClone+" uninstall")
}
