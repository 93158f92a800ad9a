package deploy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// hostNames are the possible hosts. A host's address ends with its index plus one.
var hostNames = []string{"control", "s1", "s2", "s3", "s4", "mx1", "witness"}

// site is a private network of hosts. Its bridge is on the control host, which runs Ansible.
type site struct {
	control *host
	hosts   map[string]*host
	t       *testing.T
}

// newSite boots a control host with the package installed, and the named hosts.
func newSite(t *testing.T, names ...string) *site {
	t.Helper()
	s := &site{control: bootHost(t, "control"), hosts: map[string]*host{}, t: t}
	s.control.upload(buildPackage(t), "/root/1.0.deb")
	s.control.speedUpPython()
	// By default, Ansible looks for the result of a task every millisecond.
	s.control.write("/root/.ansible.cfg", "[defaults]\ninternal_poll_interval = 0.02\n")
	s.control.write("/root/.ssh/config", "StrictHostKeyChecking accept-new\nKexAlgorithms curve25519-sha256\n")
	// Without an address of its own, a bridge may take that of a new port, and the hosts lose it for a while.
	s.control.run(hostsFile() + `
		ip link add br0 address 02:00:00:00:00:01 type bridge; ip address add 10.77.0.1/24 dev br0; ip link set br0 up
		ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
		dpkg -i /root/1.0.deb`)
	for _, name := range names {
		s.add(name)
	}
	return s
}

// speedUpPython makes every Python process of the host import quickstart.py.
func (h *host) speedUpPython() {
	h.t.Helper()
	h.upload("quickstart.py", "/usr/lib/python3/dist-packages/quickstart.py")
	h.run("cd /usr/lib/python3/dist-packages; chmod 644 quickstart.py; echo 'import quickstart' >quickstart.pth")
}

func hostsFile() string {
	script := "echo 127.0.0.1 localhost >/etc/hosts"
	for i, name := range hostNames {
		script += fmt.Sprintf("; echo 10.77.0.%d %s >>/etc/hosts", i+1, name)
	}
	return script
}

// sudoersFile also tells the hosts of this test from those of tests that run beside it.
var sudoersFile = fmt.Sprint("/etc/sudoers.d/admin", os.Getpid())

// add boots a new host with an empty disk on /srv/disk0. Ansible can log in as root, or as admin with sudo.
func (s *site) add(name string) *host {
	s.t.Helper()
	h := bootHost(s.t, name)
	s.hosts[name] = h
	s.connect(h)
	h.speedUpPython()
	h.upload(s.control.path("/root/.ssh/id_ed25519.pub"), "/root/.ssh/authorized_keys")
	h.run(hostsFile() + `
		useradd --create-home admin; cp -r /root/.ssh /home/admin; chown -R admin /home/admin
		echo 'admin ALL=(ALL) NOPASSWD: ALL' >` + sudoersFile)
	h.addDisk()
	return h
}

func (s *site) connect(h *host) {
	s.t.Helper()
	n, port := slices.Index(hostNames, h.name)+1, fmt.Sprint("v", h.init.Pid())
	link := exec.Command("ip", "link", "add", port, "netns", fmt.Sprint(s.control.init.Pid()), "type", "veth",
		"peer", "name", "eth0", "address", fmt.Sprintf("02:00:00:00:00:%02x", n), "netns", fmt.Sprint(h.init.Pid()))
	if out, err := link.CombinedOutput(); err != nil {
		s.t.Fatalf("connect %s: %v\n%s", h.name, err, out)
	}
	s.control.run("ip link set " + port + " master br0 up")
	h.run(fmt.Sprintf("ip address add 10.77.0.%d/24 dev eth0; ip link set eth0 up", n))
}

// reboot shuts a host down and boots it. Its network comes up after its services have started.
func (s *site) reboot(h *host) {
	s.t.Helper()
	h.init.Signal(systemdPowerOff)
	must(s.t, h.init.Wait())
	h.boot()
	s.connect(h)
}

// systemdPowerOff is SIGRTMIN+4.
const systemdPowerOff = unix.Signal(38)

func (h *host) addDisk() {
	h.t.Helper()
	h.run("mkdir -p /srv/disk0; mount -t tmpfs -o size=16g,mode=755 disk /srv/disk0; mkdir /srv/disk0/lost+found")
}

// inventory writes an inventory in INI format, and adds the connection variables.
func (s *site) inventory(text string) {
	s.control.write("/root/inventory", strings.ReplaceAll(text, "\t", "")+`
[all:vars]
ansible_user=root
ansible_pipelining=true
ansible_python_interpreter=/usr/bin/python3
`)
}

// start runs an installed playbook in the background. Its log is the process's Log.
func (s *site) start(arguments string) *harness.Process {
	cmd := s.control.command("cd /root; exec ansible-playbook -i inventory /usr/share/pillarbox/ansible/" + arguments)
	cmd.SysProcAttr = &unix.SysProcAttr{Setpgid: true}
	p := harness.Spawn(s.t, cmd, filepath.Join(s.t.TempDir(), "log"))
	s.t.Cleanup(p.Kill)
	return p
}

// run runs a playbook to its end, and returns its output.
func (s *site) run(arguments string) (out string, ok bool) {
	s.t.Helper()
	begin := time.Now()
	p := s.start(arguments)
	<-p.Done() // every wait of the playbook has a time limit
	s.t.Logf("%s took %v", arguments, time.Since(begin).Round(time.Second))
	return p.Log(), p.Wait() == nil
}

func (s *site) apply(arguments string) string {
	s.t.Helper()
	out, ok := s.run(arguments)
	if !ok {
		s.t.Fatalf("%s failed:\n%s", arguments, tail(out))
	}
	return out
}

// fail runs a playbook that must fail with all of the messages.
func (s *site) fail(arguments string, messages ...string) string {
	s.t.Helper()
	out, ok := s.run(arguments)
	for _, message := range messages {
		if ok || !strings.Contains(out, message) {
			s.t.Fatalf("%s must fail with %q:\n%s", arguments, message, tail(out))
		}
	}
	return out
}

// refuse is fail for a run that must change nothing.
func (s *site) refuse(arguments string, messages ...string) {
	s.t.Helper()
	s.unchanged(s.fail(arguments, messages...))
}

var changedHost = regexp.MustCompile(`(?m)^\S+ +: ok=\d+ +changed=[1-9]`)

func (s *site) unchanged(out string) {
	s.t.Helper()
	if !strings.Contains(out, "changed=0") || changedHost.MatchString(out) {
		s.t.Fatalf("the run changed something:\n%s", tail(out))
	}
}

func tail(out string) string { return out[max(0, len(out)-6000):] }
