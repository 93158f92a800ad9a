package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

// okToStop tries to reserve a stop. It fails the test for any exit code but 0 and 11.
func (c *cluster) okToStop(osd int) bool {
	c.t.Helper()
	out, err := command(0, c.program, "osd", "ok-to-stop", "--reserve", fmt.Sprint(osd), "--conf", c.Conf).CombinedOutput()
	if exit := (*exec.ExitError)(nil); err != nil && (!errors.As(err, &exit) || exit.ExitCode() != 11) {
		c.t.Fatalf("ok-to-stop %d: %v: %s", osd, err, out)
	}
	return err == nil
}

// rollingMail is more mail than the test can send. Every tenth message is large
// enough for the data pool.
func rollingMail(t *testing.T) []mailset.Message {
	set := slices.Clone(loadMail(t, 0))
	for i := 0; i < len(set); i += 10 {
		set[i].Raw = slices.Concat(set[i].Raw, []byte("\n"+strings.Repeat("large enough for the data pool\n", 3000)))
	}
	return slices.Repeat(set, 3)
}

// TestRollingRestart follows the manual's procedure while Postfix and Dovecot deliver
// and an IMAP client reads. Each OSD stops as soon as ok-to-stop allows it. No
// delivery may fail or be deferred, and no server may log an error.
func TestRollingRestart(t *testing.T) {
	harness.Long(t)
	cl := newCluster(t)
	hosts, set := cl.hosts(2), rollingMail(t)
	virtual := hosts[0].account(t, "example.org", "by-postfix", vmailID) + "/Maildir"
	hosts[0].account(t, "example.org", "by-dovecot", vmailID)
	p, d := startPostfix(t, hosts[0], []string{"by-postfix"}), startDovecot(t, hosts[1])
	const pause = 250 * time.Millisecond // a slow machine must keep up with the queue
	byPostfix := &sending{port: p.port, hello: "EHLO", to: "by-postfix@example.org", set: set, pause: pause}
	byDovecot := &sending{port: d.lmtp, hello: "LHLO", to: "by-dovecot@example.org", set: set, pause: pause}
	imapClient := &reader{seen: map[imap.UID]bool{}}
	stop := make(chan struct{})
	end := sync.OnceFunc(func() { close(stop) })
	work, failed := errgroup.WithContext(t.Context())
	work.Go(func() error { return byPostfix.run(stop) })
	work.Go(func() error { return byDovecot.run(stop) })
	work.Go(func() error { return imapClient.run(d, byDovecot.to, stop) })
	defer func() { end(); _ = work.Wait() }()
	await := func(what string, done func() bool) {
		t.Helper()
		began := time.Now()
		defer func() { t.Logf("waited %v until %s", time.Since(began).Round(time.Millisecond), what) }()
		harness.Eventually(t, what, func() bool { return failed.Err() != nil || done() })
		if failed.Err() != nil {
			end()
			t.Fatalf("a client failed while waiting until %s: %v", what, work.Wait())
		}
	}
	progress := func(when string) {
		t.Helper()
		stored, sent, read := len(maildirFiles(t, virtual)), byDovecot.sent.Load(), imapClient.done.Load()
		more := harness.Soak(10, 20) // ten messages include a large one
		await("mail flows "+when, func() bool {
			return byDovecot.sent.Load() >= sent+int64(more) && imapClient.done.Load() >= read+5 && len(maildirFiles(t, virtual)) >= stored+more
		})
	}
	await("Postfix creates the Maildir", func() bool { return exists(virtual+"/cur") && exists(virtual+"/new") })
	progress("before the restarts")

	cl.run("set", "noout", "--conf", cl.Conf)
	for i, osd := range cl.osds {
		await(fmt.Sprintf("osd.%d may stop", i), func() bool { return cl.okToStop(i) })
		ok(t, "stopping the OSD", osd.stop(t))
		progress(fmt.Sprintf("without osd.%d", i))
		if next := (i + 1) % len(cl.osds); cl.okToStop(next) {
			t.Fatalf("osd.%d may stop while osd.%d is down", next, i)
		}
		cl.osds[i] = osd.again(t, cl.site, fmt.Sprintf("osd%d-again", i))
	}
	cl.run("unset", "noout", "--conf", cl.Conf)
	await("the last OSD has caught up", func() bool { return cl.okToStop(0) })
	progress("after the restarts")
	end()
	ok(t, "the clients", work.Wait())
	checkDelivered(t, p, d, virtual, byPostfix, byDovecot)
}

// checkDelivered checks that every message has arrived once and without an error.
func checkDelivered(t *testing.T, p *postfix, d *dovecot, virtual string, byPostfix, byDovecot *sending) {
	t.Helper()
	for stored := 0; stored < int(byPostfix.sent.Load()); { // a long queue may take longer than one wait
		before := stored
		harness.Eventually(t, "Postfix delivers from its queue", func() bool { stored = len(maildirFiles(t, virtual)); return stored > before })
	}
	p.delivered(t)

	check := newCheck(byPostfix.set[:byPostfix.sent.Load()])
	check.maildirs(t, virtual)
	check.complete(t, 1)
	check = newCheck(byDovecot.set[:byDovecot.sent.Load()])
	client := d.login(t, byDovecot.to, nil)
	selectBox(t, client, "INBOX")
	check.fetchAll(t, client)
	check.complete(t, 1)
	if n := byPostfix.putOff.Load() + byDovecot.putOff.Load(); n > 0 {
		t.Errorf("%d deliveries got a temporary error", n)
	}
	p.checkLog(t)
	d.checkLog(t)
}
