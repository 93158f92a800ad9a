package deploy

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

// buildPackage runs `make deb` for version 1.0, and returns the package's path.
func buildPackage(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("make", "-C", "../..", "deb", "VERSION=1.0", "DIST="+dir).CombinedOutput(); err != nil {
		t.Fatalf("make deb: %v\n%s", err, out)
	}
	return filepath.Join(dir, "pillarbox_1.0_"+runtime.GOARCH+".deb")
}

// repack turns the host's /root/1.0.deb into /root/VERSION.deb. The script edit runs in the unpacked package.
func (h *host) repack(version, edit string) {
	h.t.Helper()
	h.run(`cd /root; dpkg-deb -R 1.0.deb unpacked; cd unpacked
		sed -i 's/^Version: .*/Version: ` + version + `/' DEBIAN/control
		` + edit + `
		cd ..; dpkg-deb -Znone -b unpacked ` + version + `.deb; rm -r unpacked`)
}

// publish makes a package file the only content of the host's apt repository.
func (h *host) publish(local string) {
	h.t.Helper()
	h.upload(local, "/srv/repo/pillarbox.deb")
	h.run(`cd /srv/repo; chmod 644 pillarbox.deb
		{ dpkg-deb -f pillarbox.deb; echo "Filename: ./pillarbox.deb"; echo "Size: $(stat -c %s pillarbox.deb)"
		  echo "SHA256: $(sha256sum <pillarbox.deb | cut -d' ' -f1)"; } | grep . >Packages
		echo 'deb [trusted=yes] file:/srv/repo ./' >/etc/apt/sources.list`)
}
