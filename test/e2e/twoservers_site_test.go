package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

// awaitServer waits until a server of the site listens. It forwards the port of a site
// with a namespace of its own, so that the test's clients can reach it.
func (s *site) awaitServer(t *testing.T, port int) {
	t.Helper()
	if s.net == nil {
		waitPort(t, port)
		return
	}
	harness.Eventually(t, fmt.Sprintf("port %d", port), func() bool {
		conn, err := s.net.Dial(address(port))
		return err == nil && conn.Close() == nil
	})
	l, err := net.Listen("tcp", address(port))
	ok(t, "forwarding a port", err)
	t.Cleanup(func() { _ = l.Close() })
	pipe := func(to, from net.Conn) { _, _ = io.Copy(to, from); _, _ = to.Close(), from.Close() }
	go func() {
		for outer, err := l.Accept(); err == nil; outer, err = l.Accept() {
			inner, err := s.net.Dial(address(port))
			if err != nil {
				_ = outer.Close() // the client reports it
				continue
			}
			go pipe(inner, outer)
			go pipe(outer, inner)
		}
	}()
}

// mailServer is one of two servers, with Postfix, Dovecot and a sender for each.
type mailServer struct {
	*site
	postfix    *postfix
	dovecot    *dovecot
	smtp, lmtp *sending
}

// pair is two servers that deliver into the same accounts.
type pair struct {
	*harness.Servers
	t       *testing.T
	servers map[string]*mailServer
	set     []mailset.Message

	work   *errgroup.Group
	failed context.Context
	stop   func()
}

const (
	smtpUser = "by-postfix@example.org"
	lmtpUser = "by-dovecot@example.org"
)

// startMail mounts the store on the machines a and b, and starts sending mail to both.
func startMail(t *testing.T, cluster *harness.Servers, mountFlags ...string) *pair {
	mounts := map[string]string{"a": cluster.Mount("a", mountFlags...), "b": cluster.Mount("b", mountFlags...)}
	prepareAccounts(t, mounts["a"])
	p := startMailOn(t, cluster, mounts)
	p.awaitDeliveries("at the start", "a")
	p.awaitDeliveries("at the start", "b")
	return p
}

func prepareAccounts(t *testing.T, mount string) {
	ok(t, "chmod of the mount", os.Chmod(mount, 0o755))
	for _, user := range []string{"by-postfix", "by-dovecot"} {
		(&site{mail: mount}).account(t, "example.org", user, vmailID)
	}
}

// mixedMail repeats the mail set. Every second message is large enough for the data pool.
func mixedMail(t *testing.T, times int) []mailset.Message {
	set := slices.Repeat(loadMail(t, 0), times)
	large := []byte("\n" + strings.Repeat("large enough for the data pool\n", 3000))
	for i := 0; i < len(set); i += 2 {
		set[i].Raw = slices.Concat(set[i].Raw, large)
	}
	return set
}

// startMailOn starts the servers and senders.
func startMailOn(t *testing.T, cluster *harness.Servers, mounts map[string]string) *pair {
	p := &pair{Servers: cluster, t: t, servers: map[string]*mailServer{}, set: mixedMail(t, 2)}
	stop := make(chan struct{})
	p.stop = sync.OnceFunc(func() { close(stop) })
	p.work, p.failed = errgroup.WithContext(t.Context())
	for i, name := range []string{"a", "b"} {
		s := &mailServer{site: &site{base: newBase(t), mail: mounts[name], net: p.Net.Host(name).Namespace}}
		s.postfix, s.dovecot = startPostfix(t, s.site, []string{"by-postfix"}), startDovecot(t, s.site)
		first := i * len(p.set) / 2
		s.smtp = &sending{port: s.postfix.port, hello: "EHLO", to: smtpUser, set: p.set, first: first, pause: time.Second}
		s.lmtp = &sending{port: s.dovecot.lmtp, hello: "LHLO", to: lmtpUser, set: p.set, first: first, pause: 400 * time.Millisecond}
		s.lmtp.mayDrop.Store(true)
		p.servers[name] = s
	}
	for _, s := range p.servers {
		p.work.Go(func() error { return s.smtp.run(stop) })
		p.work.Go(func() error { return s.lmtp.run(stop) })
	}
	t.Cleanup(p.stop)
	return p
}

// awaitDeliveries waits until one of the machines has acknowledged three more messages by
// LMTP. The first may have been under way, and one of the others is large.
func (p *pair) awaitDeliveries(when string, machines ...string) {
	p.t.Helper()
	began, before := time.Now(), map[string]int64{}
	for _, name := range machines {
		before[name] = p.servers[name].lmtp.sent.Load()
	}
	harness.Eventually(p.t, "deliveries "+when, func() bool {
		return p.failed.Err() != nil || slices.ContainsFunc(machines, func(name string) bool { return p.servers[name].lmtp.sent.Load() >= before[name]+3 })
	})
	if p.failed.Err() != nil {
		p.stop()
		p.t.Fatalf("a sender failed %s: %v", when, p.work.Wait())
	}
	p.t.Logf("%s: three deliveries on %v after %v", when, machines, time.Since(began).Round(100*time.Millisecond))
}

// awaitRecovery waits until both servers deliver, and the cluster is healthy.
func (p *pair) awaitRecovery() {
	p.t.Helper()
	p.AwaitHealth("a")
	p.awaitDeliveries("after the repair", "a")
	p.awaitDeliveries("after the repair", "b")
}

// stopMail returns when Postfix has delivered its queues without a bounce.
func (p *pair) stopMail() {
	p.t.Helper()
	p.stop()
	ok(p.t, "the senders", p.work.Wait())
	for _, s := range p.servers {
		s.postfix.delivered(p.t)
		cleanLog(p.t, s.postfix.log, nil, "status=bounced", "panic:")
	}
}

// checkMail reads every acknowledged message through IMAP on one machine. A sender repeats
// a message after a temporary error, so a message may be there twice.
func (p *pair) checkMail(machine string) {
	t := p.t
	t.Helper()
	for _, user := range []string{smtpUser, lmtpUser} {
		client, c := p.servers[machine].dovecot.login(t, user, nil), newCheck(p.set)
		stored := selectBox(t, client, "INBOX")
		c.fetchAll(t, client)
		ok(t, "LOGOUT", client.Logout().Wait())
		acknowledged := 0
		for name, s := range p.servers {
			from := s.smtp
			if user == lmtpUser {
				from = s.lmtp
			}
			for i := range int(from.sent.Load()) {
				if acknowledged++; c.seen[from.first+i] == 0 {
					t.Errorf("%s acknowledged message %d for %s, which IMAP on %s lacks", name, from.first+i, user, machine)
				}
			}
		}
		t.Logf("%s on %s: %d messages acknowledged, %d stored", user, machine, acknowledged, stored)
	}
}
