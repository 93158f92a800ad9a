package harness

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Network connects hosts, each a network namespace, through a bridge in a further one.
// The namespaces have no names, so they end with the test's process.
type Network struct {
	t      testing.TB
	fabric *Namespace
	hosts  map[string]*Host
}

// Namespace is a network namespace that ends with the test.
type Namespace struct {
	t   testing.TB
	pid int // of the process that holds it
}

// Host is a namespace with an address on a Network.
type Host struct {
	*Namespace
	IP    string
	ports int // in use
	slow  bool
}

// NewNamespace creates a namespace with only a loopback interface.
func NewNamespace(t testing.TB) *Namespace {
	t.Helper()
	cmd := exec.Command("sleep", "infinity")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET}
	ns := &Namespace{t, Daemon(t, cmd).Pid()}
	ns.Run("ip", "link", "set", "lo", "up")
	return ns
}

func (ns *Namespace) path() string { return fmt.Sprintf("/proc/%d/ns/net", ns.pid) }

// Command prepares a command that runs in the namespace, without a further process.
func (ns *Namespace) Command(words ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=" + ns.path(), "--"}, words...)...)
}

// Run runs a command that must succeed.
func (ns *Namespace) Run(words ...string) {
	ns.t.Helper()
	if out, err := ns.Command(words...).CombinedOutput(); err != nil {
		ns.t.Fatalf("%s: %v\n%s", strings.Join(words, " "), err, out)
	}
}

// within calls fn on a thread in the namespace.
func (ns *Namespace) within(fn func() error) error {
	f, err := os.Open(ns.path())
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing was written
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		err := unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = fn()
		}
		done <- err
	}()
	return <-done
}

// Dial connects to an IP address and port from inside the namespace.
func (ns *Namespace) Dial(addr string) (conn net.Conn, _ error) {
	err := ns.within(func() (err error) { conn, err = net.Dial("tcp", addr); return err })
	return conn, err
}

// NewNetwork creates a network without hosts.
func NewNetwork(t testing.TB) *Network {
	t.Helper()
	n := &Network{t: t, fabric: NewNamespace(t), hosts: map[string]*Host{}}
	n.fabric.Run("ip", "link", "add", "switch", "type", "bridge")
	n.fabric.Run("ip", "link", "set", "switch", "up")
	return n
}

// Host returns a host, and creates it on first use.
func (n *Network) Host(name string) *Host {
	n.t.Helper()
	if h := n.hosts[name]; h != nil {
		return h
	}
	return n.addHost(name, func(h *Host, port string) {
		n.fabric.Run("ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", fmt.Sprint(h.pid))
	})
}

// addHost creates a host. wire must connect its eth0 to the fabric's port.
func (n *Network) addHost(name string, wire func(h *Host, port string)) *Host {
	n.t.Helper()
	i := len(n.hosts) + 1
	h, port := &Host{IP: fmt.Sprint("10.77.0.", i), Namespace: NewNamespace(n.t)}, fmt.Sprint("port", i)
	wire(h, port)
	n.fabric.Run("ip", "link", "set", port, "master", "switch", "up")
	h.Run("ip", "address", "add", h.IP+"/24", "dev", "eth0")
	h.Run("ip", "link", "set", "eth0", "up")
	h.Run("nft", "add table ip fault; add set ip fault deaf { type ipv4_addr; }; "+
		"add chain ip fault in { type filter hook input priority 0; }; add rule ip fault in ip saddr @deaf drop")
	n.hosts[name] = h
	return h
}

// Addr returns an unused address of a host.
func (n *Network) Addr(host string) string {
	n.t.Helper()
	h := n.Host(host)
	h.ports++
	return fmt.Sprint(h.IP, ":", 7100+h.ports)
}

// Cut silently drops the packets from one host to another, until Heal.
func (n *Network) Cut(from, to string) {
	n.t.Helper()
	n.Host(to).Run("nft", "add element ip fault deaf { "+n.Host(from).IP+" }")
}

// Part cuts some hosts off from all others, in both directions.
func (n *Network) Part(hosts ...string) {
	n.t.Helper()
	for other := range n.hosts {
		if slices.Contains(hosts, other) {
			continue
		}
		for _, h := range hosts {
			n.Cut(h, other)
			n.Cut(other, h)
		}
	}
}

// Slow limits the kilobits per second that a host sends. Packets that wait two seconds are lost.
func (n *Network) Slow(host string, kbit int) {
	n.t.Helper()
	h := n.Host(host)
	h.Run("tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", fmt.Sprint(kbit, "kbit"), "burst", "32kb", "latency", "2s")
	h.slow = true
}

// Heal undoes every Cut and Slow.
func (n *Network) Heal() {
	n.t.Helper()
	for _, h := range n.hosts {
		h.Run("nft", "flush set ip fault deaf")
		if h.slow {
			h.Run("tc", "qdisc", "del", "dev", "eth0", "root")
			h.slow = false
		}
	}
}

// Listen opens a TCP port inside the namespace.
func (ns *Namespace) Listen(addr string) (l net.Listener, err error) {
	err = ns.within(func() (err error) {
		l, err = net.Listen("tcp", addr)
		return err
	})
	return l, err
}
