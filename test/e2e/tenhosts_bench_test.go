//go:build beside

package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

var tenHostsRounds = flag.Int("ten-hosts-rounds", 3, "how often TestMailTenHosts measures")

const (
	tenHosts           = 10
	tenHostsAccounts   = 40  // in each of two domains
	tenHostsDeliveries = 400 // in each measurement
)

// clusterCost is the CPU time, in milliseconds, and the packets of a cluster's daemons.
type clusterCost struct{ servers, mounts, packets float64 }

func (c clusterCost) cpu() float64 { return c.servers + c.mounts }

func (c clusterCost) minus(d clusterCost) clusterCost {
	return clusterCost{c.servers - d.servers, c.mounts - d.mounts, c.packets - d.packets}
}

func (c clusterCost) times(f float64) clusterCost {
	return clusterCost{c.servers * f, c.mounts * f, c.packets * f}
}

func (c clusterCost) String() string {
	return fmt.Sprintf("%.2f ms (servers %.2f, mounts %.2f), %.0f packets", c.cpu(), c.servers, c.mounts, c.packets)
}

// tenHostsSite is three servers, and ten mail hosts with a Dovecot each.
type tenHostsSite struct {
	*harness.Servers
	t        *testing.T
	set      []mailset.Message
	hosts    []string
	dovecots []*dovecot
}

// TestMailTenHosts compares the cost of an LMTP delivery to accounts that one host uses with
// that to accounts that ten hosts use in random order.
func TestMailTenHosts(t *testing.T) {
	s := startTenHosts(t, "one.test", "ten.test")
	first, random := func(int) int { return 0 }, rand.New(rand.NewPCG(1, 1))
	s.deliver("one.test", first)
	s.deliver("ten.test", func(n int) int { return n / tenHostsAccounts % tenHosts }) // every host uses every account
	time.Sleep(6 * time.Second)                                                       // the OSDs flush
	for round := range *tenHostsRounds {
		idle, idleSeconds := s.measure(func() {})
		perDelivery := func(domain string, host func(n int) int) clusterCost {
			cost, seconds := s.measure(func() { s.deliver(domain, host) })
			return cost.minus(idle.times(seconds / idleSeconds)).times(1.0 / tenHostsDeliveries)
		}
		one := perDelivery("one.test", first)
		ten := perDelivery("ten.test", func(int) int { return random.IntN(tenHosts) })
		t.Logf("round %d: CPU ratio %.2f, packet ratio %.2f; one host: %v; ten hosts: %v",
			round+1, ten.cpu()/one.cpu(), ten.packets/one.packets, one, ten)
	}
	for _, d := range s.dovecots {
		d.checkLog(t)
	}
}

func startTenHosts(t *testing.T, domains ...string) *tenHostsSite {
	s := &tenHostsSite{Servers: harness.NewServers(t, newBase(t)), t: t, set: loadMail(t, 200)}
	s.Found("a")
	for _, machine := range primaryMachines {
		s.AddOSD(machine)
	}
	s.AwaitHealth("a")
	for i := range tenHosts {
		name := fmt.Sprint("mx", i)
		s.hosts = append(s.hosts, name)
		s.dovecots = append(s.dovecots, startDovecot(t, &site{base: newBase(t), mail: s.Mount(name)}))
	}
	first := &site{mail: s.Path(s.hosts[0], "mail")}
	for _, domain := range domains {
		for i := range tenHostsAccounts {
			first.account(t, domain, fmt.Sprint("u", i), vmailID)
		}
	}
	return s
}

// deliver sends messages to a domain's accounts in turn. Message n passes through host(n).
func (s *tenHostsSite) deliver(domain string, host func(n int) int) {
	var conns []*transfer
	for _, d := range s.dovecots {
		lmtp, err := dialTransfer(address(d.lmtp), "LHLO")
		ok(s.t, "connecting", err)
		conns = append(conns, lmtp)
	}
	for n := range tenHostsDeliveries {
		user := fmt.Sprint("u", n%tenHostsAccounts, "@", domain)
		ok(s.t, "delivering", conns[host(n)].send(sender(n), user, s.set[n%len(s.set)].Wire()))
	}
	for _, lmtp := range conns {
		ok(s.t, "disconnecting", lmtp.Close())
	}
}

// measure returns the cost of some work, and of the OSDs' next flush.
func (s *tenHostsSite) measure(work func()) (_ clusterCost, seconds float64) {
	before, began := s.used(), time.Now()
	work()
	time.Sleep(5 * time.Second)
	return s.used().minus(before), time.Since(began).Seconds()
}

// used omits Dovecot, which runs outside the machines' namespaces.
func (s *tenHostsSite) used() (c clusterCost) {
	add := func(ms *float64, machine string) {
		cpu, packets := s.Net.Host(machine).Usage()
		*ms += 1000 * cpu.Seconds()
		c.packets += float64(packets)
	}
	for _, machine := range primaryMachines {
		add(&c.servers, machine)
	}
	for _, machine := range s.hosts {
		add(&c.mounts, machine)
	}
	return c
}
