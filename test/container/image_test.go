package container

import (
	"fmt"
	"testing"

	"pillarbox/test/harness"
)

// The subtests share the images, which are the most expensive part.
func TestContainers(t *testing.T) {
	harness.Long(t)
	s := startEngine(t)
	s.run(`make -C "$REPO" container VERSION=1.0 DIST="$PWD/dist" IMAGE_ARCHIVE="$PWD/image.tar"`)
	s.run("grep -q go-fuse dist/container/root/usr/share/pillarbox/THIRD-PARTY-NOTICES")
	buildDovecot(s)
	t.Run("Roles", func(t *testing.T) { testRoles(s.in(t, "roles")) })
	t.Run("Compose", func(t *testing.T) { testCompose(s.in(t, "local")) })
	t.Run("Bucket", func(t *testing.T) { testBucket(s.in(t, "old"), s.in(t, "new")) })
}

// testRoles runs a cluster's daemons without privileges, and its mount in a PID namespace.
func testRoles(s shell) {
	const (
		run          = `podman run --pull never --network host -v "$PWD/etc:/etc/pillarbox" -v "$PWD/data:/data" `
		unprivileged = run + "--user pillarbox --cap-drop all --read-only "
		settings     = " --settings /etc/pillarbox/pillarbox.toml"
		admin        = "podman exec -i mon pillarbox "
	)
	s.run("mkdir etc data")
	text := fmt.Sprintf(`mon.data = "/data/mon"
s3.conf = "/data/client"
s3.addr = %q
mount.conf = "/data/client"
mount.mountpoint = "/mail"
`, harness.FreePort(s.t))
	osds := []string{"osd0", "osd1", "osd2"}
	for _, name := range osds {
		text += fmt.Sprintf("[osd.%s]\nhost = '%[1]s'\ndata = '/data/%[1]s'\ntoken-file = '/data/%[1]s.token'\naddr = %q\n", name, harness.FreePort(s.t))
	}
	s.write("etc/pillarbox.toml", text)
	s.run("chown -R 7100:7100 etc data")
	s.run(unprivileged + "--rm localhost/pillarbox init --data /data/mon --addr " + harness.FreePort(s.t))
	s.run(unprivileged + "-d --name mon localhost/pillarbox mon" + settings)
	s.awaitHealthy("mon")
	for _, name := range osds {
		s.run(admin + "token create osd | install -o 7100 -m 600 /dev/stdin data/" + name + ".token")
		s.run(unprivileged + "-d --name " + name + " localhost/pillarbox osd --instance " + name + settings)
		s.awaitHealthy(name)
	}
	s.run(admin + "token create client client.a | " + admin + "join --conf /data/client")
	s.run(unprivileged + "-d --name s3 localhost/pillarbox s3" + settings)
	s.awaitHealthy("s3")
	s.expect(run+"--rm localhost/pillarbox 2>&1 || true", "mounting needs FUSE")
	s.run(run + "--privileged -d --name mount localhost/pillarbox")
	s.awaitHealthy("mount")
	s.expect("podman exec mount sh -c 'echo hello >/mail/file && pillarbox reload /mail && cat /mail/file'", "hello")
	stop := func(name string) {
		s.expect("podman stop --time 60 "+name+"; podman inspect -f 'exit {{.State.ExitCode}}' "+name, "exit 0")
	}
	for _, name := range []string{"mount", "s3", "osd0", "mon"} {
		stop(name)
	}
	// Without a monitor the OSD cannot finish starting, although it did before.
	s.expect("podman restart osd1; podman exec osd1 pillarbox-healthcheck || echo exit $?", "not ready; see the container's log\nexit 1")
	for _, name := range []string{"s3", "mount"} {
		s.run("podman start " + name)
		harness.Eventually(s.t, name+" waits", func() bool { return s.succeeds("podman logs " + name + " 2>&1 | grep 'waiting for the monitors'") })
		stop(name)
	}
}
