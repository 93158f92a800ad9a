package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/wait"
)

const (
	crashFolder = "Filed"
	// keptLetters stay in an inbox from one round to the next.
	keptLetters = 8
)

// crashGroup has an account of each format. Each of its deliveries goes to all of them.
type crashGroup struct {
	accounts []*crashAccount
	senders  map[*crashHost][]*crashSender
	sessions map[*crashHost][]*crashSession
}

// crashSender is an LMTP client.
type crashSender struct {
	host  *crashHost
	fresh bool      // each attempt goes to a new process
	conn  *transfer // otherwise, it lasts until an error
}

func (s *crashSender) disconnect() {
	if s.conn != nil {
		_ = s.conn.Close() // the server may have closed it
		s.conn = nil
	}
}

func (r *crashRound) newGroup(name string) *crashGroup {
	g := &crashGroup{senders: map[*crashHost][]*crashSender{}, sessions: map[*crashHost][]*crashSession{}}
	for _, format := range crashFormats {
		a := newCrashAccount(fmt.Sprintf("%s%d@%s.test", name, r.plan.number, format))
		r.g.addAccount(a.user)
		ok(r.t, "creating a folder", r.crashing.dovecot.session(r.g.ctx, a.user, nil, func(c *imapclient.Client) error {
			return c.Create(crashFolder, nil).Wait()
		}))
		g.accounts = append(g.accounts, a)
		for _, h := range r.hosts {
			g.sessions[h] = append(g.sessions[h], &crashSession{crashAccount: a, host: h}, &crashSession{crashAccount: a, host: h})
		}
	}
	for _, h := range r.hosts {
		g.senders[h] = []*crashSender{{host: h}, {host: h, fresh: true}}
	}
	r.start(func(random *rand.Rand) {
		for range keptLetters / 2 {
			r.deliver(g, g.senders[r.crashing][0], random)
		}
	})
	r.await(&r.workers)
	return g
}

func (r *crashRound) groups() []*crashGroup {
	if r.busy == nil {
		return nil
	}
	return []*crashGroup{r.busy, r.quiet}
}

func (r *crashRound) accounts() []*crashAccount {
	accounts := []*crashAccount{newCrashAccount(virtualUser)}
	for _, g := range r.groups() {
		accounts = append(accounts, g.accounts...)
	}
	return accounts
}

func (r *crashRound) disconnect() {
	for _, g := range r.groups() {
		for _, h := range r.hosts {
			for _, s := range g.senders[h] {
				s.disconnect()
			}
			for _, s := range g.sessions[h] {
				s.disconnect()
			}
		}
	}
}

// startBusyAccounts keeps commands in progress at the crash.
func (r *crashRound) startBusyAccounts() {
	for _, s := range r.busy.senders[r.crashing] {
		r.persist(300*time.Millisecond, 2, func(random *rand.Rand) bool { return r.deliver(r.busy, s, random) })
	}
	sessions := r.busy.sessions[r.crashing]
	if r.plan.shared {
		for i := 0; i < len(r.busy.sessions[r.other]); i += 2 {
			sessions = append(slices.Clip(sessions), r.busy.sessions[r.other][i])
		}
	}
	for _, s := range sessions {
		r.persist(200*time.Millisecond, 3, func(random *rand.Rand) bool { return r.completeCommand(s, random) })
	}
}

// useQuietAccounts ends with flag changes, which Dovecot does not sync.
func (r *crashRound) useQuietAccounts(random *rand.Rand) {
	r.deliver(r.quiet, r.quiet.senders[r.crashing][0], random)
	for _, s := range r.quiet.sessions[r.crashing] {
		r.fetch(s)
		r.anyCommand(s, random)
	}
	for _, s := range r.quiet.sessions[r.crashing] {
		r.store(s, random)
	}
}

// startQuietAccounts lets sessions sleep through the crash, some of them with a recent change.
// Other processes change their folders before they continue.
func (r *crashRound) startQuietAccounts() {
	senders, sessions := r.quiet.senders[r.crashing], r.quiet.sessions[r.crashing]
	r.recovered.Add(1)
	r.start(func(random *rand.Rand) {
		defer r.recovered.Done()
		time.Sleep(time.Duration(random.Int64N(int64(r.plan.lead))))
		for _, s := range sessions {
			if random.IntN(3) == 0 {
				r.store(s, random)
			}
		}
		select {
		case <-r.killed:
		case <-r.stop.Done():
			return
		}
		for _, i := range random.Perm(len(senders)) {
			r.deliver(r.quiet, senders[i], random)
			for _, s := range sessions {
				r.completeCommand(s, random)
			}
		}
	})
}

func (r *crashRound) newLetter(random *rand.Rand) letter {
	if random.IntN(8) == 0 {
		return r.ledger.newLetter(largeLetter)
	}
	return r.ledger.newLetter(smallLetter)
}

// submit repeats a new letter until all recipients have acknowledged it, as a mail program does. A deferred
// recipient may get a second copy only from an attempt that the crash has interrupted.
func (r *crashRound) submit(m letter, recipients []string, offer func(recipients []string) (deferred []string)) bool {
	copies, early := 1, !wait.Closed(r.killed)
	for _, user := range recipients {
		r.ledger.expect(user, m, expectation{most: 1, folder: "INBOX"})
	}
	return r.retry(fmt.Sprint(m, " for ", recipients), func() bool {
		deferred := offer(recipients)
		for _, user := range recipients {
			if !slices.Contains(deferred, user) {
				r.ledger.expect(user, m, expectation{least: 1, most: copies, folder: "INBOX"})
			}
		}
		if recipients = deferred; early && r.killing.Load() {
			copies = 2
		}
		return len(deferred) == 0
	})
}

func (r *crashRound) deliver(g *crashGroup, s *crashSender, random *rand.Rand) bool {
	m, kind, port := r.newLetter(random), "LMTP", s.host.dovecot.lmtp
	if s.fresh {
		kind, port = "new LMTP", s.host.freshLMTP
	}
	var users []string
	for _, i := range random.Perm(len(g.accounts)) {
		users = append(users, g.accounts[i].user)
	}
	return r.submit(m, users, func(left []string) []string {
		offered := left
		took, _ := r.attempt(s.host, kind, fmt.Sprint(m, left), func() (err error) {
			if s.conn == nil {
				if s.conn, err = dialTransfer(address(port), "LHLO"); err != nil {
					return err
				}
			}
			left, err = s.conn.offer(m, left, func(refusal error) {
				r.judge(func() { r.violated(bouncedMail, "LMTP refuses %v: %v", m, refusal) })
			})
			if s.fresh || err != nil && s.conn.ask(250, "RSET") != nil {
				s.disconnect()
			}
			return err
		})
		r.excuseDelivery(s.host, m, offered, took)
		return left
	})
}

func (r *crashRound) sendToPostfix(*rand.Rand) bool {
	p := r.crashing.virtual
	if !p.queueEmpty() {
		return false
	}
	m, early := r.ledger.newLetter(smallLetter), !wait.Closed(r.killed)
	_, sent := r.attempt(r.crashing, "Postfix", m.String(), func() error { return r.ledger.send(r.g.ctx, p.port, "EHLO", m, virtualUser) })
	r.judge(func() {
		log, err := os.ReadFile(p.log)
		ok(r.t, "reading Postfix's log", err)
		queued := regexp.MustCompile(`(\w+): message-id=` + regexp.QuoteMeta(m.String())).FindSubmatch(log)
		if early && queued != nil && regexp.MustCompile(string(queued[1])+`: .*status=deferred`).Match(log) {
			r.ledger.expect(virtualUser, m, expectation{least: 1, most: 2})
		}
	})
	return sent
}

// checkMail compares each account with the ledger, and expunges most of its mail.
func (r *crashRound) checkMail() {
	for _, a := range r.accounts() {
		r.checkAccount(r.other, a)
	}
}

func (r *crashRound) checkAccount(h *crashHost, a *crashAccount) {
	names := []string{crashFolder, "INBOX"}
	if a.user == virtualUser {
		names = names[1:]
	}
	var folders []folderListing
	var flags map[imap.UID][]imap.Flag // of the inbox, which is read last
	read := func(c *imapclient.Client) error {
		folders = nil
		for _, name := range names {
			f, err := readFolder(c, name, 0)
			if err != nil {
				return err
			}
			if flags, err = fetchFlags(c); err != nil {
				return err
			}
			if others := len(flags) - len(f.letters); others != 0 {
				return fmt.Errorf("%s has %d messages that are no letters", name, others)
			}
			folders = append(folders, f)
		}
		return nil
	}
	if !r.inSession(h, a.user, "check", read) {
		return
	}
	var problems []string
	r.ledger.with(a.user, func(l *ledgerAccount) { problems = l.compare(folders) })
	for _, problem := range problems {
		r.violated(violationOf(problem), "%s: %s", a.user, problem)
	}
	for _, f := range a.flagged {
		if now, present := flags[f.uid]; present && !slices.ContainsFunc(now, func(flag imap.Flag) bool { return strings.EqualFold(string(flag), string(f.flag)) }) {
			r.violated(lostChange, "%s: UID %d lacks the flag %s, which was acknowledged at %s", a.user, f.uid, f.flag, f.ended.Format(stallClock))
		}
	}
	r.thinOut(h, a, folders)
}

// inSession runs the commands of a check. It logs in again after an error, as a mail program does.
func (r *crashRound) inSession(h *crashHost, user, purpose string, commands func(*imapclient.Client) error) bool {
	var failures error
	for range 3 {
		err := h.dovecot.session(r.g.ctx, user, nil, commands)
		if r.journal.Printf("%s of %s on %s: error %v", purpose, user, h.name, err); err == nil {
			return true
		}
		r.count("repeated checks", 1)
		failures = errors.Join(failures, err)
	}
	r.violated(wrongMail, "%s: the %s fails: %v", user, purpose, failures)
	return false
}

// thinOut expunges all but the newest letters of the inbox, so that later rounds take no longer.
func (r *crashRound) thinOut(h *crashHost, a *crashAccount, folders []folderListing) {
	kept, seen := map[imap.UID]bool{}, map[letter]bool{}
	for _, f := range folders {
		var old imap.UIDSet
		for _, m := range slices.Backward(f.letters) {
			if r.count("messages read", 1); seen[m.letter] {
				r.count("second copies", 1)
				r.journal.Printf("%s has a second copy of %v", a.user, m.letter)
			} else if f.name == "INBOX" && len(kept) < keptLetters && r.ledger.settled(a.user, m.letter) {
				seen[m.letter], kept[m.uid] = true, true
				continue
			}
			seen[m.letter], a.taken[m.letter] = true, true
			old.AddNum(m.uid)
			// A copy that the crash may have left can appear later, when Dovecot rebuilds an index.
			r.ledger.with(a.user, func(l *ledgerAccount) { l.expected[m.letter] = expectation{most: max(l.expected[m.letter].most-1, 0)} })
			r.ledger.allowNewUIDs(a.user, m.letter)
		}
		if len(old) > 0 {
			r.inSession(h, a.user, "expunge", func(c *imapclient.Client) error {
				if _, err := c.Select(f.name, nil).Wait(); err != nil {
					return err
				}
				return errors.Join(storeFlags(c, old, imap.StoreFlagsAdd, imap.FlagDeleted), c.UIDExpunge(old).Close())
			})
		}
	}
	a.flagged = slices.DeleteFunc(a.flagged, func(f flagChange) bool { return !kept[f.uid] })
}

func fetchFlags(c *imapclient.Client) (map[imap.UID][]imap.Flag, error) {
	messages, err := c.Fetch(everyUID(), &imap.FetchOptions{UID: true, Flags: true}).Collect()
	flags := map[imap.UID][]imap.Flag{}
	for _, m := range messages {
		flags[m.UID] = m.Flags
	}
	return flags, err
}

// everyUID is valid in an empty folder too.
func everyUID() imap.UIDSet { return imap.UIDSet{{Start: 1}} }
