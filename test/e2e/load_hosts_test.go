//go:build beside

package e2e

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

const (
	// deliveryInterval separates the deliveries to one account during the IMAP load.
	deliveryInterval = 3 * time.Second
	// turnPause is the unmeasured time between the turns of two hosts.
	turnPause = 300 * time.Millisecond
	// soloMessages is the number of messages that a single client handles in a round.
	soloMessages = 50
	// cephTick makes Ceph's MDS flush its journal sooner. With the default, each rename of a
	// message that another client delivered waits 5 seconds.
	cephTick = "mds tick interval = 0.02"
)

var loadOneClient = flag.Bool("load-one-client", false, "limit TestMailTwoHosts to the loads of a single client, without Ceph")

// mailHost is a mount with a Dovecot server.
type mailHost struct {
	*site
	*server
	metrics string // the address of a Pillarbox mount's metrics
}

// layout says which host delivers to the accounts of a domain, and which host reads them.
type layout struct {
	domain   string
	mx, imap *mailHost
}

func (l *layout) user(i int) string { return fmt.Sprintf("user%d@%s", i%loadUsers, l.domain) }

// The indexes of the layouts.
const (
	twoMounts = iota
	oneMount
	twoCephMounts
	layoutCount
)

// results has the rates of each workload by layout and round.
type results struct {
	names []string
	rates map[string]*[layoutCount][]float64
}

// recorder stores a workload's rate per second.
type recorder func(workload string, rate float64)

func (r *results) recorder(layout int) recorder {
	return func(workload string, rate float64) {
		if r.rates[workload] == nil {
			r.names, r.rates[workload] = append(r.names, workload), new([layoutCount][]float64)
		}
		r.rates[workload][layout] = append(r.rates[workload][layout], rate)
	}
}

func (r *results) String() string {
	const format = "%-32s %10s %10s %10s  %-20s %s\n"
	var table strings.Builder
	fmt.Fprintf(&table, format, "per second", "two mounts", "one mount", "ceph-fuse", "two / one mount", "two / ceph-fuse")
	for _, name := range r.names {
		var rates, ratios [layoutCount]string
		for layout, rounds := range r.rates[name] {
			if len(rounds) == 0 {
				continue
			}
			var each []float64
			for round, rate := range rounds[:min(len(rounds), len(r.rates[name][twoMounts]))] {
				each = append(each, r.rates[name][twoMounts][round]/rate)
			}
			rates[layout] = fmt.Sprintf("%.1f", overallRate(rounds))
			ratios[layout] = fmt.Sprintf("%.2f (%.2f-%.2f)", overallRate(r.rates[name][twoMounts])/overallRate(rounds), slices.Min(each), slices.Max(each))
		}
		fmt.Fprintf(&table, format, name, rates[twoMounts], rates[oneMount], rates[twoCephMounts], ratios[oneMount], ratios[twoCephMounts])
	}
	return table.String()
}

// overallRate returns the rate over rounds of equal work, which is the harmonic mean.
func overallRate(rounds []float64) float64 {
	var seconds float64
	for _, rate := range rounds {
		seconds += 1 / rate
	}
	return float64(len(rounds)) / seconds
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[len(sorted)/2] + sorted[(len(sorted)-1)/2]) / 2
}

// rateOf pauses, and then returns the rate of the n operations that work performs.
func rateOf(n int, work func()) float64 {
	time.Sleep(turnPause)
	began := time.Now()
	work()
	return float64(n) / time.Since(began).Seconds()
}

// TestMailTwoHosts measures LMTP on one mount and IMAP on another mount of a cluster. It compares
// that with both on one mount, and with two ceph-fuse mounts.
func TestMailTwoHosts(t *testing.T) {
	set := loadMail(t, 0)
	c := harness.StartCluster(t)
	a, b := clusterHost(t, c, "a"), clusterHost(t, c, "b")
	layouts := []*layout{twoMounts: {"two.test", a, b}, oneMount: {"one.test", a, a}}
	if !*loadOneClient {
		ceph := harness.StartCephFS(t, cephTick)
		layouts = append(layouts, &layout{"ceph.test", cephHost(t, ceph), cephHost(t, ceph)})
	}
	for _, l := range layouts {
		for i := range loadUsers {
			l.mx.account(t, l.domain, fmt.Sprint("user", i), vmailID)
		}
		inject(t, l.mx.lmtp, "LHLO", lmtpConns, set[:10*loadUsers], l.user)
		for i := range loadUsers { // even the first round delivers to accounts that the IMAP host has read
			client := l.imap.login(t, l.user(i), nil)
			selectBox(t, client, "INBOX")
			ok(t, "CREATE", client.Create("Archive", nil).Wait())
			ok(t, "LOGOUT", client.Logout().Wait())
		}
	}
	if !*loadOneClient {
		layouts[twoMounts].handOvers(t)
	}
	r := &results{rates: map[string]*[layoutCount][]float64{}}
	defer func() {
		if t.Failed() {
			t.Logf("results until the failure\n%s", r)
		}
	}()
	for round := range *loadRounds {
		for _, index := range []int{round % 2, 1 - round%2, twoCephMounts}[:len(layouts)] {
			l, record := layouts[index], r.recorder(index)
			if *loadOneClient {
				l.oneClient(t, set, round, record)
				continue
			}
			l.manyClients(t, set, round, record)
			l.oneClient(t, set, round, record)
			if index != twoCephMounts {
				l.fileOperations(t, round, record)
			}
		}
		t.Logf("rates and ratios after %d of %d rounds\n%s", round+1, *loadRounds, r)
	}
	a.checkLog(t)
	b.checkLog(t)
}

func clusterHost(t *testing.T, c *harness.Cluster, name string) *mailHost {
	t.Helper()
	s, metrics := plainSite(t), harness.FreePort(t)
	conf, before := filepath.Join(s.base, "conf"), device(t, s.mail)
	c.Join(name, conf)
	s.mount = start(t, s, "pillarbox", clusterEnv, harness.Binary(t), "up", "--conf", conf, "--metrics", metrics, s.mail)
	s.mount.Await("the store is mounted", func() bool { return device(t, s.mail) != before })
	mkdir(t, s.mail, 0, 0o755)
	return &mailHost{s, &server{where: "mount " + name, dovecot: startDovecot(t, s)}, metrics}
}

func cephHost(t *testing.T, c *harness.CephFS) *mailHost {
	t.Helper()
	s := plainSite(t)
	c.Mount(s.mail)
	return &mailHost{site: s, server: &server{where: "ceph-fuse", dovecot: startDovecot(t, s), mayDrop: true}}
}

// manyClients runs the LMTP and IMAP loads in turns, and then the IMAP load during deliveries.
func (l *layout) manyClients(t *testing.T, set []mailset.Message, round int, record recorder) {
	t.Helper()
	messages, commands := roundOf(set, round, *loadMessages), loadIMAP**loadCommands
	imapLoad := func() { l.imap.clients(t, set, uint64(round), l.user) }
	record("LMTP, 16 connections", rateOf(len(messages), func() { inject(t, l.mx.lmtp, "LHLO", lmtpConns, messages, l.user) }))
	record("IMAP, 50 clients", rateOf(commands, imapLoad))

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var group errgroup.Group
	var latencies [loadUsers][]float64
	for i := range loadUsers {
		group.Go(func() (err error) {
			latencies[i], err = l.deliverPeriodically(ctx, i, messages)
			return err
		})
	}
	record("IMAP during deliveries", rateOf(commands, imapLoad))
	stop()
	if err := group.Wait(); err != nil && l.mx.mayDrop {
		t.Logf("a delivery on %s failed: %v", l.mx.where, err)
	} else {
		ok(t, "delivering during the IMAP load", err)
	}
	all := slices.Concat(latencies[:]...)
	if len(all) == 0 {
		t.Fatal("no message was delivered during the IMAP load; raise -load-commands")
	}
	record("LMTP during IMAP, 1 / latency", 1/median(all))
}

// deliverPeriodically delivers to one account until ctx ends, and returns the latencies in seconds.
func (l *layout) deliverPeriodically(ctx context.Context, user int, set []mailset.Message) (latencies []float64, _ error) {
	c, err := dialTransfer(address(l.mx.lmtp), "LHLO")
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	next := time.Now().Add(turnPause + deliveryInterval*time.Duration(user)/loadUsers)
	for i := user; ; i, next = i+loadUsers, next.Add(deliveryInterval) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(next)):
		}
		if ctx.Err() != nil {
			return latencies, c.ask(221, "QUIT")
		}
		began := time.Now()
		if err := c.send(sender(i), l.user(user), set[i%len(set)].Wire()); err != nil {
			return nil, err
		}
		latencies = append(latencies, time.Since(began).Seconds())
	}
}

// oneClient delivers to one account over one connection. One IMAP client then handles each message.
func (l *layout) oneClient(t *testing.T, set []mailset.Message, round int, record recorder) {
	t.Helper()
	user := l.user(round)
	record("LMTP, 1 connection", rateOf(soloMessages, func() {
		inject(t, l.mx.lmtp, "LHLO", 1, roundOf(set, round, soloMessages), func(int) string { return user })
	}))
	client := l.imap.login(t, user, nil)
	record("Fetch, flag, copy, expunge", rateOf(soloMessages, func() {
		last := selectBox(t, client, "INBOX")
		for i := range soloMessages {
			archive(t, client, imap.SeqSetNum(uint32(last-i)))
		}
	}))
	ok(t, "LOGOUT", client.Logout().Wait())
}

func archive(t *testing.T, c *imapclient.Client, message imap.SeqSet) {
	t.Helper()
	ok(t, "FETCH", (&imapLoad{c: c}).body(message))
	ok(t, "STORE", storeFlags(c, message, imap.StoreFlagsAdd, imap.FlagSeen, imap.FlagDeleted))
	_, err := c.Copy(message, "Archive").Wait()
	ok(t, "COPY", err)
	ok(t, "EXPUNGE", c.Expunge().Close())
}
