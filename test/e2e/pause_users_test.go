package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/wait"
	"pillarbox/test/harness"
)

// mailboxLedger records the messages that a server has acknowledged for one mailbox.
type mailboxLedger struct {
	user, size, body string
	last             atomic.Int64

	mu           sync.Mutex
	acknowledged []int64
}

// newLedgers creates mailboxes with one message each. Half of them get mail for the data pool.
func newLedgers(t *testing.T, s *site, d *dovecot) (boxes []*mailboxLedger) {
	for i := range 8 {
		name := fmt.Sprint("user", i)
		s.account(t, "example.org", name, vmailID)
		boxes = append(boxes, newMailboxLedger(t, d, name+"@example.org", i%2 == 1))
	}
	return boxes
}

func newMailboxLedger(t *testing.T, d *dovecot, user string, large bool) *mailboxLedger {
	size, lines := "small", 100
	if large {
		size, lines = "large", 5000
	}
	box := &mailboxLedger{user: user, size: size, body: strings.Repeat("a line of the body\r\n", lines)}
	u := &mailUser{server: d, box: box, command: "LMTP"}
	ok(t, "the first delivery", u.try())
	u.disconnect()
	return box
}

func (l *mailboxLedger) message(n int64) []byte {
	return fmt.Appendf(nil, "Subject: %d\r\n\r\n%s", n, l.body)
}

func (l *mailboxLedger) store(send func(message []byte) error) error {
	n := l.last.Add(1)
	if err := send(l.message(n)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged = append(l.acknowledged, n)
	return nil
}

func (l *mailboxLedger) verify(t *testing.T, d *dovecot) {
	client := d.login(t, l.user, nil)
	selectBox(t, client, "INBOX")
	stored, err := client.Fetch(all(), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
	ok(t, "FETCH", err)
	for _, n := range l.acknowledged {
		want := l.message(n)
		if !slices.ContainsFunc(stored, func(m *imapclient.FetchMessageBuffer) bool { return bytes.HasSuffix(m.FindBodySection(whole), want) }) {
			t.Errorf("%s lacks the acknowledged message %d", l.user, n)
		}
	}
	t.Logf("%s: %d messages acknowledged, %d stored", l.user, len(l.acknowledged), len(stored))
}

// mailUser repeats one command in one mailbox.
type mailUser struct {
	server  *dovecot
	box     *mailboxLedger
	command string
	client  *imapclient.Client
	lmtp    *transfer
	rounds  atomic.Int64
}

func (u *mailUser) try() (err error) {
	if u.command == "LMTP" {
		return u.box.store(u.deliver)
	}
	if u.client == nil {
		if u.client, err = u.server.dial(u.box.user, nil); err != nil {
			return err
		}
	}
	if u.command == "APPEND" {
		return u.box.store(u.appendMessage)
	}
	if u.command == "SELECT" || u.client.Mailbox() == nil {
		_, err = u.client.Select("INBOX", nil).Wait()
	}
	if u.command == "FETCH" && err == nil { // of the newest message
		_, err = u.client.Fetch(imap.SeqSetNum(0), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
	}
	return err
}

func (u *mailUser) deliver(message []byte) (err error) {
	if u.lmtp == nil {
		if u.lmtp, err = dialTransfer(address(u.server.lmtp), "LHLO"); err != nil {
			return err
		}
	}
	return u.lmtp.send(sender(0), u.box.user, message)
}

func (u *mailUser) appendMessage(message []byte) error {
	cmd := u.client.Append("INBOX", int64(len(message)), nil)
	_, err := cmd.Write(message)
	if err = errors.Join(err, cmd.Close()); err == nil {
		_, err = cmd.Wait()
	}
	return err
}

func (u *mailUser) disconnect() {
	if u.client != nil {
		_ = u.client.Close() // the server may have closed it
	}
	if u.lmtp != nil {
		_ = u.lmtp.Close()
	}
	u.client, u.lmtp = nil, nil
}

// userLoad times the commands of several users, from the first attempt until one succeeds.
type userLoad struct {
	users   []*mailUser
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	worst    map[string]time.Duration
	failures []error
}

const commandInterval = time.Second

// startUsers starts one user in each mailbox. Each command gets mailboxes of both sizes.
func startUsers(t *testing.T, d *dovecot, boxes []*mailboxLedger, commands ...string) *userLoad {
	ctx, cancel := context.WithCancel(t.Context())
	l := &userLoad{worst: map[string]time.Duration{}, cancel: cancel}
	t.Cleanup(l.stop)
	for i, box := range boxes {
		u := &mailUser{server: d, box: box, command: commands[i/2%len(commands)]}
		l.users = append(l.users, u)
		l.running.Go(func() { l.run(ctx, u) })
		time.Sleep(commandInterval / time.Duration(len(boxes)))
	}
	return l
}

// idle waits for the commands in progress and starts no more. The users stay connected.
func (l *userLoad) idle() {
	l.cancel()
	l.running.Wait()
}

func (l *userLoad) stop() {
	l.idle()
	for _, u := range l.users {
		u.disconnect()
	}
}

// runOnce makes all users of an idle load attempt their command at once, and waits for the results.
func (l *userLoad) runOnce(t *testing.T) {
	t.Helper()
	var done atomic.Int64
	for _, u := range l.users {
		l.running.Go(func() {
			_ = l.attempt(u, time.Now()) // takeWaits reports the failures
			done.Add(1)
		})
	}
	harness.Eventually(t, "one command of each user", func() bool { return done.Load() == int64(len(l.users)) })
}

func (l *userLoad) run(ctx context.Context, u *mailUser) {
	for began, pause := time.Now(), time.Duration(0); wait.Sleep(ctx, pause) == nil; {
		if l.attempt(u, began) != nil {
			u.disconnect()
			pause = 250 * time.Millisecond
			continue
		}
		u.rounds.Add(1)
		began, pause = time.Now().Add(commandInterval), commandInterval
	}
}

// attempt tries a user's command, and records the result and the wait since began.
func (l *userLoad) attempt(u *mailUser, began time.Time) error {
	err := u.try()
	name, waited := u.command+"/"+u.box.size, time.Since(began)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.worst[name] = max(l.worst[name], waited)
	if err != nil {
		l.failures = append(l.failures, fmt.Errorf("%s: %w", name, err))
	}
	return err
}

// awaitRounds waits until every user has succeeded n more times.
func (l *userLoad) awaitRounds(t *testing.T, n int64) {
	t.Helper()
	var before []int64
	for _, u := range l.users {
		before = append(before, u.rounds.Load())
	}
	for i, u := range l.users {
		harness.Eventually(t, u.command+" for "+u.box.user, func() bool { return u.rounds.Load() >= before[i]+n })
	}
}

// takeWaits describes the longest waits, in seconds, since its last call.
func (l *userLoad) takeWaits() (text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(l.worst)) {
		text += fmt.Sprintf("%s %.1f  ", name, l.worst[name].Seconds())
	}
	if len(l.failures) > 0 {
		text += fmt.Sprintf("%d attempts failed, the first with %v", len(l.failures), l.failures[0])
	}
	l.worst, l.failures = map[string]time.Duration{}, nil
	return text
}
