package container

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

const user = "alice@example.org"

// dovecotConf completes the example configuration.
const dovecotConf = `protocols = imap lmtp
listen = 127.0.0.1
log_path = /dev/stderr
ssl = no
passdb static {
  password = secret
}
service imap-login {
  inet_listener imap {
    port = %s
  }
}
service lmtp {
  inet_listener lmtp {
    port = %s
  }
}
`

// buildDovecot makes an image of the Dovecot 2.4 that test/install.sh has unpacked.
func buildDovecot(s shell) {
	s.run(`mkdir etc
		for u in root:0 dovecot:101 dovenull:102 vmail:5000; do
			echo "${u/:/:x:}:${u#*:}::/:/bin/false" >>etc/passwd
			echo "${u/:/:x:}:" >>etc/group
		done
		tar -cf dovecot.tar -C /var/cache/pillarbox-test/dovecot24 . -C "$PWD" etc/passwd etc/group
		podman import --change 'CMD ["/usr/sbin/dovecot", "-F"]' dovecot.tar localhost/dovecot`)
}

// mailbox is one user's view of the mail server.
type mailbox struct {
	t          *testing.T
	imap, lmtp string
	accepted   [][]byte
	deferred   int      // during an interruption; these may be stored too
	uids       []string // of the accepted messages that IMAP has shown
}

func newMailbox(t *testing.T) *mailbox {
	return &mailbox{t: t, imap: harness.FreePort(t), lmtp: harness.FreePort(t)}
}

func (m *mailbox) serverConf() string {
	_, imapPort, _ := strings.Cut(m.imap, ":")
	_, lmtpPort, _ := strings.Cut(m.lmtp, ":")
	return fmt.Sprintf(dovecotConf, imapPort, lmtpPort)
}

func (m *mailbox) dial(addr string) (conn net.Conn) {
	harness.Eventually(m.t, "Dovecot listens", func() bool {
		conn, _ = net.Dial("tcp", addr)
		return conn != nil
	})
	must(m.t, conn.SetDeadline(time.Now().Add(harness.Timeout)))
	return conn
}

// deliver sends a message over LMTP. Every second one is large enough for a data pool.
func (m *mailbox) deliver() error {
	n := len(m.accepted)
	text := fmt.Sprintf("Subject: %d\r\n\r\n", n)
	var body strings.Builder
	for line := range slices.Chunk(harness.Incompressible(byte(n), 100+n%2*200_000), 57) {
		body.WriteString(base64.StdEncoding.EncodeToString(line) + "\r\n")
	}
	text += body.String()
	c := textproto.NewConn(m.dial(m.lmtp))
	defer func() { _ = c.Close() }()
	if _, _, err := c.ReadResponse(220); err != nil {
		return err
	}
	for _, step := range []struct {
		line string
		code int
	}{{"LHLO test", 250}, {"MAIL FROM:<>", 250}, {"RCPT TO:<" + user + ">", 250}, {"DATA", 354}, {text + ".", 250}} {
		must(m.t, c.PrintfLine("%s", step.line))
		if _, _, err := c.ReadResponse(step.code); err != nil {
			return err
		}
	}
	m.accepted = append(m.accepted, []byte(text))
	return nil
}

func isDeferral(err error) bool {
	reply, ok := errors.AsType[*textproto.Error](err)
	return ok && reply.Code/100 == 4
}

func (m *mailbox) checkDefers() {
	m.t.Helper()
	if err := m.deliver(); !isDeferral(err) {
		m.t.Fatalf("delivery without the mount: %v, want a 4xx reply", err)
	}
}

// deliverDuring sends mail without a pause while a script runs. No message may bounce.
func (m *mailbox) deliverDuring(s shell, script string) {
	m.t.Helper()
	p := harness.Daemon(m.t, s.command(script))
	for !p.Exited() {
		if err := m.deliver(); isDeferral(err) {
			m.deferred++
		} else {
			must(m.t, err)
		}
	}
	must(m.t, p.Wait())
	m.t.Logf("%d accepted and %d deferred after: %s", len(m.accepted), m.deferred, script)
}

// checkWorks delivers, and compares the inbox with all accepted mail. The IMAP session
// stays open, so that the mount is busy when it stops.
func (m *mailbox) checkWorks() {
	m.t.Helper()
	must(m.t, errors.Join(m.deliver(), m.deliver()))
	c := imapclient.New(m.dial(m.imap), nil)
	m.t.Cleanup(func() { _ = c.Close() })
	must(m.t, c.Login(user, "secret").Wait())
	inbox, err := c.Select("INBOX", nil).Wait()
	must(m.t, err)
	whole := &imap.FetchItemBodySection{}
	got, err := c.Fetch(imap.SeqSet{{Start: 1}}, &imap.FetchOptions{UID: true, BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
	must(m.t, err)
	if len(got) < len(m.accepted) || len(got) > len(m.accepted)+m.deferred {
		m.t.Fatalf("the inbox has %d messages, want %d", len(got), len(m.accepted))
	}
	// After a crash that leaves its lock file, Dovecot may number new messages in any order.
	for n, text := range m.accepted {
		i := slices.IndexFunc(got, func(msg *imapclient.FetchMessageBuffer) bool {
			return bytes.HasSuffix(msg.FindBodySection(whole), text)
		})
		if i < 0 {
			m.t.Fatalf("message %d is missing or damaged", n)
		}
		if uid := fmt.Sprint(inbox.UIDValidity, "/", got[i].UID); n == len(m.uids) {
			m.uids = append(m.uids, uid)
		} else if uid != m.uids[n] {
			m.t.Errorf("the UID of message %d changed from %s to %s", n, m.uids[n], uid)
		}
	}
}
