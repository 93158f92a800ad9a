package e2e

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
	"golang.org/x/sync/errgroup"

	"pillarbox/test/harness"
)

func TestReloadSingleNode(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	reloadUnderLoad(t, s, s)
}

// TestReloadCluster also delivers to the idle client from a host that is not reloaded.
func TestReloadCluster(t *testing.T) {
	harness.Long(t)
	hosts := newCluster(t).hosts(2)
	reloadUnderLoad(t, hosts[0], hosts[1])
}

// reloadUnderLoad reloads a mount repeatedly while Postfix and Dovecot deliver, one IMAP client
// reads and another waits in IDLE. No connection may drop, no delivery may be deferred, and
// no log may show an error.
func reloadUnderLoad(t *testing.T, s, other *site) {
	if plain() {
		t.Skip("a plain directory cannot be reloaded")
	}
	set := rollingMail(t)
	virtual := s.account(t, "example.org", "by-postfix", vmailID) + "/Maildir"
	s.account(t, "example.org", "by-dovecot", vmailID)
	s.account(t, "example.org", "idle", vmailID)
	p, d := startPostfix(t, s, []string{"by-postfix"}), startDovecot(t, s)
	announcer := d
	if other != s {
		announcer = startDovecot(t, other)
	}
	var announced atomic.Uint32
	idler := d.login(t, "idle@example.org", &imapclient.Options{UnilateralDataHandler: &imapclient.UnilateralDataHandler{
		Mailbox: func(m *imapclient.UnilateralDataMailbox) {
			if m.NumMessages != nil {
				announced.Store(*m.NumMessages)
			}
		},
	}})
	selectBox(t, idler, "INBOX")
	idle, err := idler.Idle()
	ok(t, "IDLE", err)

	const pause = 100 * time.Millisecond // a slow machine must keep up with the queue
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

	var pauses []float64
	reloads := harness.Soak(6, 20)
	for round := range reloads {
		sent, read := byDovecot.sent.Load(), imapClient.done.Load()
		harness.Eventually(t, "mail flows", func() bool {
			return failed.Err() != nil || byDovecot.sent.Load() >= sent+3 && imapClient.done.Load() > read
		})
		var report struct {
			Pause float64 `json:"pause_seconds"`
		}
		ok(t, "the report", json.Unmarshal([]byte(harness.Run(t, "reload", "--format", "json", s.mail)), &report))
		pauses = append(pauses, report.Pause)
		inject(t, announcer.lmtp, "LHLO", 1, set[round:round+1], func(int) string { return "idle@example.org" })
		harness.Eventually(t, "the idle client hears of new mail", func() bool { return int(announced.Load()) == round+1 })
	}
	slices.Sort(pauses)
	t.Logf("pause: median %.2f s, longest %.2f s", pauses[len(pauses)/2], pauses[len(pauses)-1])
	end()
	ok(t, "the clients", work.Wait())
	ok(t, "DONE", idle.Close())
	ok(t, "IDLE", idle.Wait())
	checkDelivered(t, p, d, virtual, byPostfix, byDovecot)
	log, err := os.ReadFile(s.base + "/pillarbox.out")
	if err != nil || strings.Count(string(log), "msg=reloaded") != reloads || harness.LogsProblem(string(log)) {
		t.Errorf("the mount's log (%v):\n%s", err, tail(log))
	}
}
