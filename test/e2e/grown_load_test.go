package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/wait"
)

// grownLoad runs senders and IMAP clients on the mail hosts. They continue after errors.
type grownLoad struct {
	ctx     context.Context // aborts the commands in progress
	ledger  *siteLedger
	clients []*loadClient
	cancel  context.CancelFunc // nil while the load is off
	running sync.WaitGroup
}

// loadClient repeats a round. The context of a round ends when the load is asked to stop.
type loadClient struct {
	name  string
	pause time.Duration
	round func(ctx context.Context, n int) error

	rounds, failed atomic.Int64
	lastError      atomic.Pointer[error]
}

// busyUsers receive every letter of the load, and have an IMAP client on each mail host.
var busyUsers = []string{largeUser, mdboxUser, heldUser}

// errNoMail ends a round that has found nothing to do.
var errNoMail = errors.New("no new mail")

func newGrownLoad(ctx context.Context, ledger *siteLedger, hosts []*grownServer) *grownLoad {
	l := &grownLoad{ctx: ctx, ledger: ledger}
	for i, s := range hosts {
		add := func(name string, pause time.Duration, round func(context.Context, int) error) {
			l.clients = append(l.clients, &loadClient{name: name + " on " + s.name, pause: pause, round: round})
		}
		addIMAP := func(name, user string, round func(*imapclient.Client) error) {
			add(name, 5*time.Second, func(context.Context, int) error { return s.dovecot.session(ctx, user, nil, round) })
		}
		add("SMTP", time.Second, func(_ context.Context, n int) error { return l.send(s, n) })
		add("IDLE", time.Second, func(stop context.Context, _ int) error { return l.idle(stop, s) })
		addIMAP("APPEND", sieveUser, ledger.post)
		if i == 0 { // Xapian allows one writer
			addIMAP("SEARCH", searchUser, searchInbox)
		}
		mine := func(m letter) bool { return m.number%len(hosts) == i }
		for _, user := range busyUsers {
			addIMAP(user, user, func(c *imapclient.Client) error { return l.tidy(c, user, s.filedFolder(), mine) })
		}
	}
	return l
}

func (l *grownLoad) start() {
	if l.cancel != nil {
		return
	}
	ctx, cancel := context.WithCancel(l.ctx)
	l.cancel = cancel
	for _, c := range l.clients {
		l.running.Go(func() { c.run(ctx) })
	}
}

// stop returns when the rounds in progress have ended.
func (l *grownLoad) stop() {
	if l.cancel != nil {
		l.cancel()
		l.running.Wait()
		l.cancel = nil
	}
}

func (c *loadClient) run(ctx context.Context) {
	for wait.Sleep(ctx, c.pause) == nil {
		switch err := c.round(ctx, int(c.rounds.Load())); {
		case err == nil:
			c.rounds.Add(1)
		case !errors.Is(err, errNoMail):
			c.lastError.Store(&err)
			c.failed.Add(1)
		}
	}
}

// await waits until every client has completed another round.
func (l *grownLoad) await() error {
	before := map[*loadClient]int64{}
	for _, c := range l.clients {
		before[c] = c.rounds.Load()
	}
	for _, c := range l.clients {
		if !pollUntil(l.ctx, func() bool { return c.rounds.Load() > before[c] }) {
			return fmt.Errorf("%s makes no progress:\n%v", c.name, l)
		}
	}
	return nil
}

func (l *grownLoad) hasFailures() bool {
	return slices.ContainsFunc(l.clients, func(c *loadClient) bool { return c.failed.Load() > 0 })
}

func (l *grownLoad) String() string {
	var text strings.Builder
	for _, c := range l.clients {
		fmt.Fprintf(&text, "%-24s rounds: %d, failed: %d", c.name, c.rounds.Load(), c.failed.Load())
		if err := c.lastError.Load(); err != nil {
			fmt.Fprintf(&text, ", last error: %q", *err)
		}
		text.WriteByte('\n')
	}
	return text.String()
}

func (l *grownLoad) send(s *grownServer, n int) error {
	if !s.postfix.queueEmpty() { // an unpaced sender would swamp a slow machine
		return errNoMail
	}
	size := smallLetter
	if n%4 == 1 {
		size = largeLetter
	}
	m := l.ledger.newLetter(size)
	others := []string{sieveUser, aliasUser, searchUser}
	return l.ledger.send(l.ctx, s.postfix.port, "EHLO", m, append([]string{others[n%len(others)]}, busyUsers...)...)
}

// idle waits in IDLE for new mail.
func (l *grownLoad) idle(stop context.Context, s *grownServer) error {
	woken := make(chan struct{})
	wake := sync.OnceFunc(func() { close(woken) })
	handler := &imapclient.UnilateralDataHandler{Mailbox: func(data *imapclient.UnilateralDataMailbox) {
		if data.NumMessages != nil {
			wake()
		}
	}}
	return s.dovecot.session(l.ctx, heldUser, &imapclient.Options{UnilateralDataHandler: handler}, func(c *imapclient.Client) error {
		if _, err := c.Select("INBOX", nil).Wait(); err != nil {
			return err
		}
		idle, err := c.Idle()
		if err != nil {
			return err
		}
		select {
		case <-woken:
		case <-stop.Done():
		case <-c.Closed():
		}
		return errors.Join(idle.Close(), idle.Wait())
	})
}

// tidy flags and moves one letter, expunges another, and renames the folder of the first.
// The clients of an account share its inbox, but each has its own letters and folder.
func (l *grownLoad) tidy(c *imapclient.Client, user, folder string, mine func(letter) bool) error {
	inbox, err := readFolder(c, "INBOX", 12)
	if err != nil {
		return err
	}
	l.ledger.with(user, func(a *ledgerAccount) { a.observe(inbox) })
	letters := slices.DeleteFunc(inbox.letters, func(m listedLetter) bool { return !mine(m.letter) || !l.ledger.settled(user, m.letter) })
	if len(letters) < 2 || letters[0].letter == letters[1].letter {
		return errNoMail
	}
	name, err := findFolder(c, folder)
	if err != nil {
		return fmt.Errorf("folder %s: %w", folder, err)
	}
	if err := storeFlags(c, imap.UIDSetNum(letters[0].uid), imap.StoreFlagsAdd, imap.FlagSeen, imap.FlagFlagged); err != nil {
		return fmt.Errorf("STORE: %w", err)
	}
	if err := l.ledger.move(c, user, letters[0], name); err != nil {
		return fmt.Errorf("MOVE: %w", err)
	}
	if err := l.ledger.expunge(c, user, letters[1]); err != nil {
		return fmt.Errorf("EXPUNGE: %w", err)
	}
	renamed := fmt.Sprint(folder, renameMark, letters[0].number)
	if err := c.Rename(name, renamed, nil).Wait(); err != nil {
		return fmt.Errorf("RENAME: %w", err)
	}
	filed, err := readFolder(c, renamed, 2)
	if err == nil {
		l.ledger.with(user, func(a *ledgerAccount) { a.observe(filed) })
	}
	return err
}

// filedFolder is where the clients of a mail host move mail.
func (s *grownServer) filedFolder() string { return "Filed-" + s.name }

// findFolder returns the current name of a folder that the load renames.
func findFolder(c *imapclient.Client, folder string) (string, error) {
	list, err := c.List("", folder+"*", nil).Collect()
	if err != nil {
		return "", err
	}
	if len(list) != 1 {
		return "", fmt.Errorf("LIST finds %d folders", len(list))
	}
	return list[0].Mailbox, nil
}
