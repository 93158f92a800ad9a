//go:build guest && beside

package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestBenchNFS measures the time of Dovecot's commands on the kernel's NFS, and on the alternatives.
// Each store runs alone, because the guest has one CPU.
func TestBenchNFS(t *testing.T) {
	t.Run("ext4", func(t *testing.T) {
		s := plainSite(t)
		timeCommands(t, s, startDovecot(t, s), 0)
	})
	t.Run("nfs", func(t *testing.T) {
		network, s := harness.NewNetwork(t), plainSite(t)
		server, client, export := network.Host("a"), network.Host("mx"), plainSite(t)
		export.net = server.Namespace
		startNFSServer(t, export, client.IP, export.mail)
		s.net = client.Namespace
		mountNFS(t, s, server.IP, "/", s.mail, "vers=4.2,clientaddr="+client.IP)
		// Dovecot's manual requires these settings for NFS.
		timeOverNetwork(t, s.mail, "mmap_disable = yes\nmail_fsync = always", network, "a", "mx")
	})
	t.Run("pillarbox", func(t *testing.T) {
		c, s := startThreeOSDs(t, harness.Binary(t))
		timeOverNetwork(t, s.mail, "", c.Net, mailPath...)
	})
	t.Run("cephfs", func(t *testing.T) {
		network, s := harness.NewNetwork(t), plainSite(t)
		server := network.Host("a")
		harness.StartCephFSOn(t, server)
		s.net = network.Host("mx").Namespace
		mountUntilEnd(t, s, server.IP+":3300:/", s.mail, "ceph", "name=admin,ms_mode=crc")
		timeOverNetwork(t, s.mail, "", network, "a", "mx")
	})
}

// timeOverNetwork starts a Dovecot, and measures it without and with a delay between the machines.
func timeOverNetwork(t *testing.T, mail, settings string, network *harness.Network, machines ...string) {
	s := &site{base: newBase(t), mail: mail, dovecotSettings: settings}
	d := startDovecot(t, s)
	timeCommands(t, s, d, 0)
	const roundTrip = time.Millisecond
	for _, machine := range machines {
		for _, link := range []string{"eth0", "lo"} { // Ceph's daemons share a machine
			network.Host(machine).Run("tc", "qdisc", "add", "dev", link, "root", "netem", "delay", fmt.Sprint(roundTrip.Microseconds()/2, "us"))
		}
	}
	timeCommands(t, s, d, roundTrip)
}

// timeCommands sends commands without a pause, so their times include the store's background work.
func timeCommands(t *testing.T, s *site, d *dovecot, roundTrip time.Duration) {
	const accounts, count = 4, 40
	r := newOpRunner(t, s, d, fmt.Sprint("rtt", roundTrip, ".test"), accounts)
	for op := range mailOps {
		r.warmUp(t, op)
		var times []float64
		var sum float64
		for i := range count {
			times = append(times, millis(r.run(t, op)))
			sum += times[i]
		}
		t.Logf("round trip %-3v %-11v mean %6.2f ms, median %6.2f, longest %7.2f", roundTrip, op, sum/count, median(times), slices.Max(times))
	}
	r.finish(t)
}
