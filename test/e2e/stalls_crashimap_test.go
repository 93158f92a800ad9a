package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
)

// crashAccount has what the sessions of a user have seen and done in the inbox.
type crashAccount struct {
	user string

	// These belong to the goroutine of the test.
	flagged  []flagChange    // each must last
	returned map[letter]bool // and has been reported

	mu     sync.Mutex
	listed map[letter]bool // by any session
	taken  map[letter]bool // a session has begun to remove it
}

type flagChange struct {
	period
	uid  imap.UID
	flag imap.Flag
}

func newCrashAccount(user string) *crashAccount {
	return &crashAccount{user: user, returned: map[letter]bool{}, listed: map[letter]bool{}, taken: map[letter]bool{}}
}

// crashSession is an IMAP client. It keeps its connection and its selected inbox until the server ends them.
type crashSession struct {
	*crashAccount
	host     *crashHost
	client   *imapclient.Client // nil while it is disconnected
	selected time.Time          // when it began to log in
	validity uint32
	letters  []listedLetter // of its last FETCH
	failures int            // in a row
}

func (s *crashSession) disconnect() {
	if s.client != nil {
		_ = s.client.Close() // the server may have closed it
		s.client, s.letters = nil, nil
	}
}

// command runs an IMAP command. Like a mail program, the session continues after a few refusals.
func (r *crashRound) command(s *crashSession, kind string, what any, run func() error) (period, bool) {
	return r.attempt(s.host, kind, fmt.Sprint(what, " of ", s.user), func() error {
		err := s.connect()
		if err == nil {
			if err = run(); err == nil {
				s.failures = 0
				return nil
			}
		}
		var refusal *imap.Error
		if s.failures++; !errors.As(err, &refusal) || s.failures >= 3 {
			s.disconnect()
		}
		return err
	})
}

func (s *crashSession) connect() (err error) {
	if s.client != nil {
		return nil
	}
	s.selected = time.Now()
	if s.client, err = s.host.dovecot.dial(s.user, nil); err != nil {
		return err
	}
	box, err := s.client.Select("INBOX", nil).Wait()
	if err != nil {
		s.disconnect()
		return fmt.Errorf("SELECT: %w", err)
	}
	s.validity = box.UIDValidity
	return nil
}

// completeCommand runs random commands until the server acknowledges one.
func (r *crashRound) completeCommand(s *crashSession, random *rand.Rand) bool {
	return r.retry("a command of "+s.user, func() bool { return r.anyCommand(s, random) })
}

// anyCommand reports whether the server has acknowledged a random command.
func (r *crashRound) anyCommand(s *crashSession, random *rand.Rand) bool {
	switch random.IntN(7) {
	case 0:
		return r.remove(s, random, "MOVE", func(m listedLetter) error { return r.ledger.move(s.client, s.user, m, crashFolder) })
	case 1:
		return r.remove(s, random, "EXPUNGE", func(m listedLetter) error { return r.ledger.expunge(s.client, s.user, m) })
	case 2:
		return r.appendLetter(s, random)
	case 3, 4:
		return r.store(s, random)
	}
	return r.fetch(s)
}

// choose returns a letter that the session has fetched, and that has exactly one copy.
func (r *crashRound) choose(s *crashSession, random *rand.Rand, take bool) (m listedLetter, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.letters = slices.DeleteFunc(s.letters, func(m listedLetter) bool { return s.taken[m.letter] || !r.ledger.settled(s.user, m.letter) })
	if len(s.letters) == 0 {
		return m, false
	}
	m = s.letters[random.IntN(len(s.letters))]
	if take {
		s.taken[m.letter] = true
	}
	return m, true
}

func (r *crashRound) remove(s *crashSession, random *rand.Rand, kind string, run func(listedLetter) error) bool {
	m, found := r.choose(s, random, true)
	if !found {
		return r.fetch(s)
	}
	_, succeeded := r.command(s, kind, fmt.Sprint(m.letter, " UID ", m.uid), func() error { return run(m) })
	return succeeded
}

func (r *crashRound) store(s *crashSession, random *rand.Rand) bool {
	m, found := r.choose(s, random, false)
	if !found {
		return r.fetch(s)
	}
	flag := []imap.Flag{imap.FlagSeen, imap.FlagFlagged, imap.FlagAnswered, imap.FlagDraft, imap.FlagForwarded, imap.FlagJunk}[random.IntN(6)]
	took, succeeded := r.command(s, "STORE", fmt.Sprint(flag, " UID ", m.uid), func() error {
		return storeFlags(s.client, imap.UIDSetNum(m.uid), imap.StoreFlagsAdd, flag)
	})
	r.judge(func() {
		if succeeded && !r.crashed.mayUndo(took) {
			s.flagged = append(s.flagged, flagChange{took, m.uid, flag})
		}
	})
	return succeeded
}

func (r *crashRound) appendLetter(s *crashSession, random *rand.Rand) bool {
	m := r.newLetter(random)
	return r.submit(m, []string{s.user}, func(users []string) []string {
		sent := false
		took, succeeded := r.command(s, "APPEND", m, func() error {
			sent = true
			data, err := appendLetter(s.client, "INBOX", m)
			if err == nil && data.UID != 0 {
				r.ledger.observeUID(s.user, "INBOX", data.UIDValidity, m, data.UID)
			}
			return err
		})
		if r.excuseDelivery(s.host, m, users, took); succeeded {
			return nil
		}
		if sent {
			r.excuseAppend(m, failedAppend{s.user, s.selected, took})
		}
		return users
	})
}

// fetch reads the whole inbox. It must have each letter that a session has listed before, and none that one has removed.
func (r *crashRound) fetch(s *crashSession) bool {
	s.mu.Lock()
	missing, known := maps.Clone(s.listed), s.letters
	s.mu.Unlock()
	took, succeeded := r.command(s, "FETCH", "INBOX", func() (err error) {
		if err = s.client.Noop().Wait(); err == nil {
			s.letters, err = fetchLetters(s.client, everyUID())
		}
		return err
	})
	if !succeeded {
		return false
	}
	if r.wasDead(s.host, took) { // the session cannot refresh its index
		maps.DeleteFunc(missing, func(m letter, _ bool) bool {
			return !slices.ContainsFunc(known, func(k listedLetter) bool { return k.letter == m })
		})
	}
	violated := func(v violation, m letter, problem string) {
		r.judge(func() {
			r.violated(v, "%s: at %s, FETCH on %s shows %v %s", s.user, took.began.Format(stallClock), s.host.name, m, problem)
		})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.letters {
		delete(missing, m.letter)
		if !bytes.HasSuffix(m.text, m.wire()) {
			violated(wrongMail, m.letter, "with a damaged body")
		}
		if r.ledger.settled(s.user, m.letter) {
			s.listed[m.letter] = true
		}
	}
	for m := range missing {
		if !s.taken[m] {
			violated(lostMail, m, "no longer")
		}
		delete(s.listed, m)
	}
	for _, gone := range r.observe(s, took.began) {
		r.judge(func() {
			var spare int
			r.ledger.with(s.user, func(a *ledgerAccount) { spare = a.spareCopies(gone.letter) })
			if spare == 0 && !r.crashed.mayUndo(gone.period) && !s.returned[gone.letter] {
				s.returned[gone.letter] = true
				r.violated(lostChange, "%s: at %s, FETCH on %s shows %v, whose removal was acknowledged at %s",
					s.user, took.began.Format(stallClock), s.host.name, gone.letter, gone.ended.Format(stallClock))
			}
		})
	}
	return true
}

// wasDead reports whether a command that has just ended may have run on a dead mount.
func (r *crashRound) wasDead(h *crashHost, took period) bool {
	return h == r.crashing && r.plan.supervisor && r.killing.Load() && !r.remountedBefore(took.began)
}

func (r *crashRound) remountedBefore(at time.Time) bool {
	return r.serving.Load() && r.crashed.ended.Before(at)
}

// observe records the UIDs that a session has fetched, and returns the letters among them that were removed earlier.
func (r *crashRound) observe(s *crashSession, fetched time.Time) (returned []removal) {
	r.ledger.with(s.user, func(a *ledgerAccount) {
		a.observe(folderListing{"INBOX", s.validity, s.letters})
		for _, gone := range a.removals {
			if gone.acknowledged && gone.ended.Before(fetched) && slices.ContainsFunc(s.letters, func(m listedLetter) bool { return m.letter == gone.letter }) {
				returned = append(returned, gone)
			}
		}
	})
	return returned
}
