//go:build guest && beside

package e2e

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// benchHosts are the mail hosts of TestBenchNFS. Only the last row uses the second one.
var benchHosts = [...]string{mailPath[0], "imap"}

// TestBenchNFS measures the time of Dovecot's commands on the kernel's NFS, and on the alternatives.
// Each store runs alone, because the guest has one CPU.
func TestBenchNFS(t *testing.T) {
	t.Run("ext4", func(t *testing.T) {
		s := plainSite(t)
		s.dovecotSettings = quotaLimit
		d := startDovecot(t, s)
		timeCommands(t, s, d, 0)
		timeTwoHosts(t, s, d, d, 0)
	})
	t.Run("nfs", func(t *testing.T) {
		network, export := harness.NewNetwork(t), plainSite(t)
		server := network.Host("a")
		export.net = server.Namespace
		startNFSServer(t, export, "*", export.mail)
		mount := func(machine string) string {
			s, client := plainSite(t), network.Host(machine)
			s.net = client.Namespace
			ok(t, "naming the client", os.WriteFile("/sys/module/nfs/parameters/nfs4_unique_id", []byte(machine), 0))
			mountNFS(t, s, server.IP, "/", s.mail, "vers=4.2,clientaddr="+client.IP)
			return s.mail
		}
		// Dovecot's manual requires these settings for NFS, and the last two if hosts share an account.
		const settings = "mmap_disable = yes\nmail_fsync = always\n"
		timeOverNetwork(t, mount, settings, "mail_nfs_storage = yes\nmail_nfs_index = yes\n", network, "a")
	})
	t.Run("pillarbox", func(t *testing.T) {
		c, s := startThreeOSDs(t, harness.Binary(t))
		mount := func(machine string) string {
			if machine == mailPath[0] {
				return s.mail
			}
			return c.Mount(machine)
		}
		timeOverNetwork(t, mount, "", "", c.Net, mailPath[1:]...)
	})
	t.Run("cephfs", func(t *testing.T) {
		network := harness.NewNetwork(t)
		server := network.Host("a")
		harness.StartCephFSOn(t, server)
		mount := func(machine string) string {
			s := plainSite(t)
			s.net = network.Host(machine).Namespace
			mountUntilEnd(t, s, server.IP+":3300:/", s.mail, "ceph", "name=admin,ms_mode=crc,noshare")
			return s.mail
		}
		timeOverNetwork(t, mount, "", "", network, "a")
	})
}

// timeOverNetwork measures Dovecot without and with delays between the machines. Two hosts in one account also get sharedSettings.
func timeOverNetwork(t *testing.T, mount func(machine string) string, settings, sharedSettings string, network *harness.Network, servers ...string) {
	roundTrips := []time.Duration{0, 200 * time.Microsecond, time.Millisecond}
	setDelay := func(roundTrip time.Duration, machines ...string) {
		for _, machine := range machines {
			for _, link := range []string{"eth0", "lo"} { // Ceph's daemons share a machine
				network.Host(machine).Run("tc", "qdisc", "replace", "dev", link, "root", "netem", "delay", fmt.Sprint(roundTrip.Microseconds()/2, "us"))
			}
		}
	}
	start := func(machine, mail, settings string) (*site, *dovecot) {
		s := &site{base: newBase(t), mail: mail, dovecotHost: machine, dovecotSettings: quotaLimit + settings}
		return s, startDovecot(t, s)
	}
	s, d := start(benchHosts[0], mount(benchHosts[0]), settings)
	for _, roundTrip := range roundTrips {
		if roundTrip > 0 {
			setDelay(roundTrip, slices.Concat(servers, benchHosts[:1])...)
		}
		timeCommands(t, s, d, roundTrip)
	}
	s, d = start(benchHosts[0], s.mail, settings+sharedSettings)
	_, reader := start(benchHosts[1], mount(benchHosts[1]), settings+sharedSettings)
	for _, roundTrip := range roundTrips {
		setDelay(roundTrip, slices.Concat(servers, benchHosts[:])...)
		timeTwoHosts(t, s, d, reader, roundTrip)
	}
}

// timeTwoHosts delivers each message on one host, and then reads it in a session on another.
func timeTwoHosts(t *testing.T, s *site, d, reader *dovecot, roundTrip time.Duration) {
	const warmUp, count = 2, 20
	r := newOpRunner(t, s, d, fmt.Sprint("shared", roundTrip.Microseconds(), ".test"), 1)
	r.run(t, opDeliver)
	c := reader.login(t, r.users[0], nil)
	selectBox(t, c, "INBOX")
	var times []float64
	for range warmUp + count {
		began := time.Now()
		r.run(t, opDeliver)
		ok(t, "NOOP", c.Noop().Wait())
		for c.Mailbox().NumMessages < uint32(r.done[opDeliver]) && time.Since(began) < 3*time.Second { // NFS caches attributes
			ok(t, "NOOP", c.Noop().Wait())
		}
		fetchLast(t, c, r.done[opDeliver], 1, &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}})
		times = append(times, millis(time.Since(began)))
	}
	ok(t, "LOGOUT", c.Logout().Wait())
	logTimes(t, roundTrip, "two hosts", times[warmUp:])
}

func logTimes(t *testing.T, roundTrip time.Duration, row string, times []float64) {
	var sum float64
	for _, ms := range times {
		sum += ms
	}
	t.Logf("round trip %-5v %-11s mean %6.2f ms, median %6.2f, longest %7.2f", roundTrip, row, sum/float64(len(times)), median(times), slices.Max(times))
}

// timeCommands sends commands without a pause, so their times include the store's background work.
func timeCommands(t *testing.T, s *site, d *dovecot, roundTrip time.Duration) {
	const accounts, count = 4, 40
	r := newOpRunner(t, s, d, fmt.Sprint("rtt", roundTrip.Microseconds(), ".test"), accounts)
	for op := range mailOps {
		r.warmUp(t, op)
		var times []float64
		for range count {
			times = append(times, millis(r.run(t, op)))
		}
		logTimes(t, roundTrip, op.String(), times)
	}
	r.finish(t)
}
