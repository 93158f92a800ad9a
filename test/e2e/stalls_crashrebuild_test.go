package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"
)

// A rebuild of dbox indexes causes second copies that no mount can prevent. The same follows kill -9 of
// Dovecot's processes on a local disk. The crash check counts these copies, if Dovecot's log shows the rebuild.

var (
	mdboxRebuildLine = regexp.MustCompile(`\((\S+@mdbox\.test)\).*: rebuilding indexes$`)
	sdboxRebuildLine = regexp.MustCompile(`\((\S+@sdbox\.test)\).*: sdbox \S+/INBOX/dbox-Mails: Rebuilding index$`)
	resetSessionLine = regexp.MustCompile(`imap\((\S+@[ms]dbox\.test)\).*Disconnected: IMAP session state is inconsistent`)
)

// accountEvent is a line of Dovecot's log.
type accountEvent struct {
	user string
	at   time.Time
}

// between reports whether the event concerns a user and lies in a period, to the precision of the log.
func (e accountEvent) between(t *testing.T, user string, from, to time.Time) bool {
	from, to = loggedAt(t, from.Format(time.Stamp)), loggedAt(t, to.Format(time.Stamp))
	return e.user == user && !e.at.Before(from) && !e.at.After(to)
}

// dboxLog spans all rounds, because a session can sleep through a rebuild and meet it in the next round.
type dboxLog struct {
	rebuilds      []accountEvent // the starts of those that reset an inbox's index
	resetSessions []accountEvent // the ends of sessions whose index was reset
}

func (l *dboxLog) add(t *testing.T, line string) {
	for _, pattern := range []*regexp.Regexp{mdboxRebuildLine, sdboxRebuildLine} {
		if m := pattern.FindStringSubmatch(line); m != nil {
			l.rebuilds = append(l.rebuilds, accountEvent{m[1], loggedAt(t, line)})
		}
	}
	if m := resetSessionLine.FindStringSubmatch(line); m != nil {
		l.resetSessions = append(l.resetSessions, accountEvent{m[1], loggedAt(t, line)})
	}
}

// failedAppend is an APPEND that the client has sent, and that the server has not acknowledged.
type failedAppend struct {
	user     string
	selected time.Time // the start of its session
	attempt  period
}

// explains reports whether a rebuild has ended the session of an APPEND. Dovecot checks for
// a rebuild after it has stored the message, and before it acknowledges it.
func (l *dboxLog) explains(t *testing.T, a failedAppend) bool {
	logged := a.attempt.ended.Add(time.Second) // Dovecot logs after it disconnects
	duringAttempt := func(e accountEvent) bool { return e.between(t, a.user, a.attempt.began, logged) }
	duringSession := func(e accountEvent) bool { return e.between(t, a.user, a.selected.Add(-rebuildLasts), logged) }
	return slices.ContainsFunc(l.resetSessions, duringAttempt) && slices.ContainsFunc(l.rebuilds, duringSession)
}

// excuseAppend allows a second copy of an APPEND that a rebuild has ended, in mdbox and in sdbox.
func (r *crashRound) excuseAppend(m letter, a failedAppend) {
	r.judge(func() {
		if r.dboxLog.explains(r.t, a) {
			r.allowCopy(m, a.user, "appends ended by a rebuild")
		}
	})
}

// excuseDelivery allows a second copy of a delivery or an APPEND that waits during the rebuild of an mdbox.
// The rebuild adds its message, unless the mount knows of the crash and sees locks.
func (r *crashRound) excuseDelivery(h *crashHost, m letter, users []string, attempt period) {
	if h == r.crashing && (!r.plan.supervisor || !r.singleNode) {
		return
	}
	r.judge(func() {
		for _, rebuild := range r.mdboxRebuilds {
			for _, user := range users {
				if rebuild.between(r.t, user, attempt.began.Add(-rebuildLasts), attempt.ended) {
					r.allowCopy(m, user, "deliveries beside a rebuild")
				}
			}
		}
	})
}

func (r *crashRound) allowCopy(m letter, user, excuse string) {
	r.count(excuse, 1)
	r.journal.Printf("%v for %s is among the %s", m, user, excuse)
	r.ledger.with(user, func(a *ledgerAccount) { a.retries[m]++ })
}

func TestRebuildExplainsAppend(t *testing.T) {
	const (
		sdbox, mdbox, maildir = "u@sdbox.test", "u@mdbox.test", "u@maildir.test"

		sdboxRebuild = "Warning: sdbox /mail/u/sdbox/mailboxes/INBOX/dbox-Mails: Rebuilding index"
		otherFolder  = "Warning: sdbox /mail/u/sdbox/mailboxes/Filed/dbox-Mails: Rebuilding index"
		announcement = "Error: Mailbox INBOX: sdbox: /mail/u/sdbox/mailboxes/INBOX/dbox-Mails/u.2 already exists, rebuilding index"
		mdboxRebuild = "Warning: mdbox /mail/u/mdbox/storage: rebuilding indexes"
		reset        = "Info: Disconnected: IMAP session state is inconsistent, please relogin. in=45 out=983"
		killed       = "Fatal: master: service(imap): child 7 killed with signal 9"
	)
	at := func(second int) time.Time { return time.Date(2030, 1, 3, 10, 0, second, 0, time.Local) }
	line := func(second int, user, text string) string {
		return fmt.Sprintf("%s imap(%s)<7><a>: %s", at(second).Format("Jan 02 15:04:05"), user, text)
	}
	// The session begins in second 100, and its APPEND fails in second 200.
	for _, c := range []struct {
		name, user string
		log        []string
		excused    bool
	}{
		{"sdbox", sdbox, []string{line(200, sdbox, sdboxRebuild), line(200, sdbox, reset)}, true},
		{"mdbox", mdbox, []string{line(200, mdbox, mdboxRebuild), line(201, mdbox, reset)}, true},
		{"a session that has slept since the rebuild", sdbox, []string{line(110, sdbox, sdboxRebuild), line(200, sdbox, reset)}, true},
		{"sdbox without a rebuild", sdbox, []string{line(200, sdbox, reset)}, false},
		{"mdbox without a rebuild", mdbox, []string{line(200, mdbox, reset)}, false},
		{"a rebuild that is only announced", sdbox, []string{line(200, sdbox, announcement), line(200, sdbox, reset)}, false},
		{"the rebuild of another folder", sdbox, []string{line(200, sdbox, otherFolder), line(200, sdbox, reset)}, false},
		{"the rebuild of another account", sdbox, []string{line(200, "v@sdbox.test", sdboxRebuild), line(200, sdbox, reset)}, false},
		{"a rebuild before the session", sdbox, []string{line(80, sdbox, sdboxRebuild), line(200, sdbox, reset)}, false},
		{"a rebuild after the session", sdbox, []string{line(200, sdbox, reset), line(202, sdbox, sdboxRebuild)}, false},
		{"a session that was killed", sdbox, []string{line(200, sdbox, sdboxRebuild), line(200, sdbox, killed)}, false},
		{"the end of an earlier session", sdbox, []string{line(150, sdbox, sdboxRebuild), line(150, sdbox, reset)}, false},
		{"the end of another user's session", sdbox, []string{line(200, sdbox, sdboxRebuild), line(200, "v@sdbox.test", reset)}, false},
		{"Maildir", maildir, []string{line(200, maildir, sdboxRebuild), line(200, maildir, reset)}, false},
	} {
		var l dboxLog
		for _, text := range c.log {
			l.add(t, text)
		}
		if got := l.explains(t, failedAppend{c.user, at(100), period{at(200), at(200)}}); got != c.excused {
			t.Errorf("%s: excused is %t, want %t", c.name, got, c.excused)
		}
	}
}
