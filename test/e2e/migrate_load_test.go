package e2e

import (
	"errors"
	"fmt"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/wait"
)

// migrant is a user who receives and reads mail throughout a migration, with a ledger of what the servers acknowledged.
type migrant struct {
	t    *testing.T
	d    *dovecot
	name string

	delivered, flagged, retrieved atomic.Int64
	allowed                       atomic.Int64 // limits delivered, or a slow machine would never finish a copy

	sent     sync.Map // subjects
	validity uint32
	subjects map[imap.UID]string // as IMAP showed them
	marked   map[imap.UID]bool
	uidls    map[string]string // messages as POP3 showed them
}

func ledgerText(subject string) string {
	lines := 20
	if strings.HasSuffix(subject, "7") {
		lines = 8000
	}
	return "Subject: " + subject + "\r\n\r\n" + strings.Repeat(subject+" text\r\n", lines)
}

// deliver repeats a message that was deferred, as a mail server would.
func (m *migrant) deliver(stop <-chan struct{}, port int, hello string) {
	for i, deferred := 0, false; deferred || !wait.Closed(stop); time.Sleep(100 * time.Millisecond) {
		if !deferred && m.delivered.Load() >= m.allowed.Load() {
			continue
		}
		subject := fmt.Sprint(hello, "-", i)
		c, err := dialTransfer(address(port), hello)
		if err == nil {
			err = errors.Join(c.send(sender(i), m.name, []byte(ledgerText(subject))), c.Close())
		}
		reply, replied := errors.AsType[*textproto.Error](err)
		if deferred = err != nil && !m.t.Failed(); err == nil {
			m.sent.Store(subject, true)
			m.delivered.Add(1)
			i++
		} else if !replied || reply.Code >= 500 {
			m.t.Errorf("delivering %s to %s: %v", subject, m.name, err)
			return
		}
	}
}

// list opens the inbox, and checks that its UIDs mean what they meant before.
func (m *migrant) list(c *imapclient.Client, sections ...*imap.FetchItemBodySection) ([]*imapclient.FetchMessageBuffer, error) {
	box, err := c.Select("INBOX", nil).Wait()
	if err != nil || box.NumMessages == 0 {
		return nil, err
	}
	if m.validity != 0 && m.validity != box.UIDValidity {
		m.t.Errorf("%s: UIDVALIDITY changed from %d to %d", m.name, m.validity, box.UIDValidity)
	}
	m.validity = box.UIDValidity
	messages, err := c.Fetch(all(), &imap.FetchOptions{UID: true, Flags: true, Envelope: true, BodySection: sections}).Collect()
	if err != nil {
		return nil, err
	}
	messages = slices.DeleteFunc(messages, func(f *imapclient.FetchMessageBuffer) bool { return f.Envelope == nil }) // unsolicited
	for _, f := range messages {
		if was, known := m.subjects[f.UID]; known && was != f.Envelope.Subject {
			m.t.Errorf("%s: UID %d was %q, and is %q", m.name, f.UID, was, f.Envelope.Subject)
		}
		m.subjects[f.UID] = f.Envelope.Subject
	}
	return messages, nil
}

// imapSession flags new messages until the session fails.
func (m *migrant) imapSession(stop <-chan struct{}) {
	c, err := m.d.dial(m.name, nil)
	if err != nil {
		return
	}
	defer func() { _ = c.Close() }() // the server may have closed it
	for ; err == nil && !wait.Closed(stop); time.Sleep(200 * time.Millisecond) {
		var messages []*imapclient.FetchMessageBuffer
		messages, err = m.list(c)
		for _, f := range messages {
			if err == nil && !m.marked[f.UID] {
				if err = storeFlags(c, imap.UIDSetNum(f.UID), imap.StoreFlagsAdd, imap.FlagFlagged, "Tax"); err == nil {
					m.marked[f.UID] = true
					m.flagged.Add(1)
				}
			}
		}
	}
}

// popSession retrieves the first message, unless the session fails.
func (m *migrant) popSession(<-chan struct{}) {
	conn, err := textproto.Dial("tcp", address(m.d.pop3))
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }() // the server may have closed it
	p := &pop3{conn}
	uidl, err := p.answer()
	for _, line := range []string{"USER " + m.name, "PASS " + dovecotPassword, "UIDL 1"} {
		if err == nil {
			uidl, err = p.ask("%s", line)
		}
	}
	if text, failure := p.retrieve(1); err == nil && failure == nil {
		m.uidls[uidl] = string(text)
		m.retrieved.Add(1)
	}
}

func (m *migrant) check() {
	t := m.t
	messages, err := m.list(m.d.login(t, m.name, nil), whole)
	ok(t, "reading the inbox", err)
	for _, f := range messages {
		subject := f.Envelope.Subject
		if _, sent := m.sent.LoadAndDelete(subject); !sent {
			t.Errorf("%s: %q is doubled", m.name, subject)
		}
		if _, body, _ := strings.Cut(ledgerText(subject), "\r\n"); !strings.HasSuffix(string(f.FindBodySection(whole)), body) {
			t.Errorf("%s: the text of %q has changed", m.name, subject)
		}
		if m.marked[f.UID] && (!slices.Contains(f.Flags, imap.FlagFlagged) || !slices.Contains(f.Flags, "Tax")) {
			t.Errorf("%s: %q has the flags %v", m.name, subject, f.Flags)
		}
	}
	if len(messages) != int(m.delivered.Load()) || len(messages) != len(m.subjects) || len(m.uidls) != 1 {
		t.Errorf("%s has %d of %d messages, which had %d UIDs; the first had %d UIDLs", m.name, len(messages), m.delivered.Load(), len(m.subjects), len(m.uidls))
	}
	t.Logf("%s: %d messages", m.name, len(messages))
}

// nearSwitch reports whether one of the copies has almost all messages. It counts the files in each format's inbox.
func (m *migrant) nearSwitch(copies ...string) bool {
	return slices.ContainsFunc(copies, func(dir string) bool {
		files := 0
		for _, inbox := range []string{"/Maildir/cur", "/mail/mailboxes/INBOX/dbox-Mails"} {
			list, _ := os.ReadDir(dir + inbox) // the copy may not exist
			files += len(list)
		}
		return exists(dir+"/mail/storage") || files > 0 && int64(files)+20 > m.delivered.Load()
	})
}
