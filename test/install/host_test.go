package install

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// host is a copy-on-write copy of this machine's root file system, in its own mount namespace.
type host struct {
	t      *testing.T
	holder *harness.Process
}

// hostScript runs in the new namespace. Its arguments are an empty directory and the directories to share.
const hostScript = `
mount -t tmpfs tmpfs "$0"
cd "$0"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
rm -rf root/etc/pillarbox root/var/lib/pillarbox root/mail root/usr/local/bin/pillarbox root/usr/sbin/mount.pillarbox
mount -t tmpfs tmpfs root/run
mount -t tmpfs tmpfs root/tmp
for dir in /dev /proc /sys "$@"; do
	mkdir -p "root$dir"
	mount --rbind "$dir" "root$dir"
done
cd root
pivot_root . mnt
umount -l mnt
echo ready
exec sleep infinity
`

// newHost returns a host without Pillarbox that shares the given directories with this machine.
func newHost(t *testing.T, shared ...string) *host {
	t.Helper()
	args := append([]string{"--mount", "--propagation", "private", "bash", "-e", "-c", hostScript, t.TempDir()}, shared...)
	h := &host{t, harness.Daemon(t, exec.Command("unshare", args...))}
	h.holder.Await("the private root is ready", func() bool { return strings.HasSuffix(h.holder.Log(), "ready\n") })
	return h
}

func (h *host) command(script string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--mount", "--target", fmt.Sprint(h.holder.Pid()), "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}
	return cmd
}

// run runs a script that must succeed.
func (h *host) run(format string, args ...any) string {
	h.t.Helper()
	return output(h.t, h.command(fmt.Sprintf(format, args...)))
}

// fails runs a script that must fail.
func (h *host) fails(script string) string {
	h.t.Helper()
	out, err := h.command(script).CombinedOutput()
	if err == nil {
		h.t.Fatalf("%s succeeded:\n%s", script, out)
	}
	return string(out)
}

// start runs an installed unit's command as its user, and waits for its readiness notification.
// It applies none of the unit's other settings, except that it creates missing state directories.
func (h *host) start(unit string) *harness.Process {
	h.t.Helper()
	template, instance, isInstance := strings.Cut(unit, "@")
	if isInstance {
		template += "@"
	}
	text := h.run("cat $(ls {/usr/local,/usr}/lib/systemd/system/%s.service 2>/dev/null || true)", template)
	value := func(key string) string {
		if match := regexp.MustCompile(`(?m)^` + key + `=(.*)$`).FindStringSubmatch(text); match != nil {
			return strings.ReplaceAll(match[1], "%i", instance)
		}
		return ""
	}
	line := value("ExecStart")
	if user := value("User"); user != "" {
		for dir := range strings.FieldsSeq(value("StateDirectory")) {
			h.run("install -d -o %s -g %[1]s -m 0700 /var/lib/%s", user, dir)
		}
		line = fmt.Sprintf("setpriv --reuid %s --regid %[1]s --init-groups --no-new-privs --pdeathsig keep %s", user, line)
	}
	return h.startNotifying(line)
}

func (h *host) startNotifying(line string) *harness.Process {
	h.t.Helper()
	name := fmt.Sprint("@pillarbox-test-", os.Getpid(), "-", filepath.Base(h.t.TempDir()))
	socket, err := net.ListenPacket("unixgram", name)
	check(h.t, err)
	defer func() { _ = socket.Close() }()
	p := harness.Daemon(h.t, h.command("NOTIFY_SOCKET="+name+" exec "+line))
	p.Await(line+" is ready", func() bool {
		message := make([]byte, 256)
		check(h.t, socket.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
		n, _, err := socket.ReadFrom(message)
		return err == nil && strings.Contains(string(message[:n]), "READY=1")
	})
	return p
}

const message = "Subject: Hello\n\nDelivered to Pillarbox.\n"

// deliver has Dovecot deliver a message to the mount on /mail.
func (h *host) deliver() {
	h.t.Helper()
	h.run(`install -d -o 5000 -g 5000 /mail/example.org/alice
		printf %q | HOME=/mail/example.org/alice USER=alice setpriv --reuid 5000 --regid 5000 --clear-groups \
			/usr/lib/dovecot/dovecot-lda -c /dev/null -o stats_writer_socket_path= -o 'mail_location=maildir:~/Maildir'`, message)
	h.readMail()
}

func (h *host) readMail() {
	h.t.Helper()
	contains(h.t, h.run("findmnt -n -o FSTYPE /mail; cat /mail/example.org/alice/Maildir/new/*"), "fuse.pillarbox", message)
}
