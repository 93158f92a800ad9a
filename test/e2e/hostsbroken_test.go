package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"pillarbox/test/harness"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/sync/errgroup"
)

// TestTwoHostsThroughFaults has one user's mailbox open through Dovecot on two hosts, who both deliver to it and flag what
// comes, while one's mount is killed, the OSD that leads the account is killed, and the other's mount is frozen for longer than
// its lease: no message that was taken is lost, no UID ever means another, and no index is damaged.
func TestTwoHostsThroughFaults(t *testing.T) {
	harness.Long(t)
	if plain() {
		t.Skip("a plain directory has no OSDs")
	}
	cl := newCluster(t)
	hosts, set := cl.hosts(2), loadMail(t, 0)
	home := hosts[0].account(t, "example.org", "user", vmailID)
	w := newTogether(set)
	w.twice = true // where an answer was lost
	stop := make(chan struct{})
	end := sync.OnceFunc(func() { close(stop) })
	work, failed := errgroup.WithContext(t.Context())
	defer end()
	// Dovecot must stop first: a client may be waiting for a lock file that the killed host left behind.
	t.Cleanup(func() { _ = work.Wait() })
	servers := []*dovecot{startDovecot(t, hosts[0]), startDovecot(t, hosts[1])}
	// A second account is handed over before and after the faults, so that one host observes it throughout.
	const quietUser = "quiet@example.org"
	hosts[0].account(t, "example.org", "quiet", vmailID)
	quietMail := 0
	handOver := func() {
		inject(t, servers[quietMail%2].lmtp, "LHLO", 1, set[quietMail:quietMail+1], func(int) string { return quietUser })
		quietMail++
		takeTurns(t, hosts, servers, quietUser)
	}
	handOver()
	var mail []*sending
	for i, d := range servers {
		from := &sending{port: d.lmtp, hello: "LHLO", to: togetherUser, set: set[:(i+1)*len(set)/2], first: i * len(set) / 2}
		from.pause = harness.Soak(100*time.Millisecond, 0)
		mail = append(mail, from)
		work.Go(func() error { return from.run(stop) })
		work.Go(func() error { return w.follow(d, stop) })
	}
	goesOn := func(when string, on ...*sending) {
		t.Helper()
		for i, s := range on {
			from := s.sent.Load()
			harness.Eventually(t, fmt.Sprintf("mail to go on %s (%d)", when, i), func() bool {
				ok(t, "a client "+when, context.Cause(failed))
				return s.sent.Load() >= from+harness.Soak[int64](5, 10)
			})
		}
	}
	goesOn("at first", mail...)

	var expected [2][]string // lines in each host's Dovecot log
	mail[0].mayDrop.Store(true)
	expected[0] = deadMountCrashes(servers[0].logDuring(t, func() {
		hosts[0].killMount(t)
		goesOn("with a mount killed", mail[1])
	}))
	hosts[0].mountAgain(t)
	goesOn("with the mount back", mail...)
	mail[0].mayDrop.Store(false)

	var where struct{ Meta struct{ OSDs []int } }
	ok(t, "where", json.Unmarshal([]byte(cl.run("where", "--format", "json", home)), &where))
	leader := where.Meta.OSDs[0]
	cl.osds[leader].kill()
	goesOn("with the leader killed", mail...)
	cl.osds[leader] = cl.osds[leader].again(t, cl.site, "leader-again")

	frozen := hosts[1].mount
	defer frozen.Thaw()
	frozen.Freeze()
	goesOn("with a mount frozen", mail[0]) // so its lease is over
	expected[1] = discardedAppends(servers[1].logDuring(t, func() {
		frozen.Thaw()
		goesOn("at last", mail...)
	}))
	end()
	ok(t, "working through it all", work.Wait())
	cl.AwaitHealthy()
	handOver()

	var shown [2][]imap.UID
	for h, d := range servers {
		c, check := d.login(t, togetherUser, nil), newCheck(set)
		selectBox(t, c, "INBOX")
		check.fetchAll(t, c)
		_, err := w.look(c, 0)
		ok(t, "UIDs in the end", err)
		for _, s := range mail {
			for i := s.first; i < s.first+int(s.sent.Load()); i++ {
				if check.seen[i] == 0 {
					t.Errorf("host %d lacks message %s, which was taken", h, set[i].ID)
				}
			}
		}
		shown[h] = search(t, c, &imap.SearchCriteria{})
		quiet := d.login(t, quietUser, nil)
		selectBox(t, quiet, "INBOX")
		if n := len(search(t, quiet, &imap.SearchCriteria{})); n != quietMail {
			t.Errorf("host %d shows %d messages of %s, want %d", h, n, quietUser, quietMail)
		}
		cleanLog(t, d.log, slowOr(append(expected[h], kicks(hosts[h].mount.Log())...)), "Corrupted", "Panic:", "Fatal:")
	}
	if fmt.Sprint(shown[0]) != fmt.Sprint(shown[1]) {
		t.Errorf("the hosts differ:\n%v\n%v", shown[0], shown[1])
	}
	t.Logf("Dovecot's expected errors: %q", expected)
	t.Logf("the hosts took %d and %d messages and put off %d and %d, %d UIDs were seen",
		mail[0].sent.Load(), mail[1].sent.Load(), mail[0].putOff.Load(), mail[1].putOff.Load(), len(w.uids))
}

// follow looks at what comes and flags it, and begins anew when the server fails for a time.
func (w *together) follow(d *dovecot, stop <-chan struct{}) error {
	for {
		err := w.followOnce(d, stop)
		select {
		case <-stop:
			return w.mistake()
		case <-time.After(50 * time.Millisecond):
		}
		if w.mistake() != nil {
			return err
		}
	}
}

func (w *together) followOnce(d *dovecot, stop <-chan struct{}) error {
	c, err := d.dial(togetherUser, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	box, err := c.Select("INBOX", nil).Wait()
	if err != nil {
		return err
	}
	if err := w.sameValidity(box.UIDValidity); err != nil {
		return err
	}
	for last := imap.UID(0); ; {
		found, err := w.look(c, last)
		if err != nil {
			return err
		}
		for _, uid := range found {
			if err := storeFlags(c, imap.UIDSetNum(uid), imap.StoreFlagsAdd, imap.FlagSeen); err != nil {
				return err
			}
			last = uid
		}
		select {
		case <-stop:
			return nil
		case <-time.After(harness.Soak(80*time.Millisecond, 20*time.Millisecond)):
		}
		if err := c.Noop().Wait(); err != nil {
			return err
		}
	}
}
