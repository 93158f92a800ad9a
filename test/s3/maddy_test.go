package s3

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net/smtp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// maddyProgram is where test/install-maddy.sh builds the mail server.
const maddyProgram = "/var/cache/pillarbox-test/maddy/maddy"

const maddyConfig = `state_dir %[1]s
runtime_dir %[1]s
hostname example.org
tls off
storage.imapsql mailboxes {
    driver sqlite3
    dsn imapsql.db
%[2]s
}
imap tcp://%[3]s {
    auth dummy
    storage &mailboxes
}
smtp tcp://%[4]s {
    deliver_to &mailboxes
}
`

// maddy is a mail server that keeps its messages in the bucket "mail". It accepts any password.
type maddy struct {
	*mailCluster
	imap, smtp string
}

// startMaddy takes the settings of the bucket from the guide.
func startMaddy(c *mailCluster, endpoint string) maddy {
	m, dir := maddy{c, harness.FreePort(c.t), harness.FreePort(c.t)}, c.t.TempDir()
	guide, err := os.ReadFile("../../docs/guides/s3-mail-backend.md")
	c.must(err)
	_, block, _ := strings.Cut(string(guide), "msg_store s3 {")
	block, _, _ = strings.Cut(block, "}")
	keys, err := c.keys.Retrieve(c.t.Context())
	c.must(err)
	block = strings.NewReplacer("s3.example.org", endpoint, "secure yes", "secure no", "ACCESS-KEY", keys.AccessKeyID, "SECRET-KEY", keys.SecretAccessKey).Replace(block)
	config := filepath.Join(dir, "maddy.conf")
	c.must(os.WriteFile(config, fmt.Appendf(nil, maddyConfig, dir, "msg_store s3 {"+block+"}", m.imap, m.smtp), 0o600))
	harness.Daemon(c.t, exec.Command(maddyProgram, "--config", config, "run")).Await("Maddy accepts mail", func() bool {
		client, err := smtp.Dial(m.smtp)
		return err == nil && client.Quit() == nil
	})
	return m
}

// inbox logs in, which creates the account.
func (m maddy) inbox(user string) (_ *imapclient.Client, messages uint32) {
	c, err := imapclient.DialInsecure(m.imap, nil)
	m.must(err)
	m.t.Cleanup(func() { _ = c.Close() })
	m.must(c.Login(user, "any").Wait())
	selected, err := c.Select("INBOX", nil).Wait()
	m.must(err)
	return c, selected.NumMessages
}

var allMessages = imap.SeqSet{{Start: 1, Stop: 0}}

// has checks that an inbox has exactly these messages, each behind the headers that Maddy adds.
func (m maddy) has(user string, want [][]byte) {
	c, count := m.inbox(user)
	if int(count) != len(want) {
		m.t.Fatalf("%s has %d messages, want %d", user, count, len(want))
	}
	whole := &imap.FetchItemBodySection{Peek: true}
	fetched, err := c.Fetch(allMessages, &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
	m.must(err)
	for _, text := range want {
		if !slices.ContainsFunc(fetched, func(f *imapclient.FetchMessageBuffer) bool { return bytes.HasSuffix(f.FindBodySection(whole), text) }) {
			m.t.Errorf("%s lacks the message %.20q", user, text)
		}
	}
}

func letter(number, size int) []byte {
	text := fmt.Appendf(nil, "Subject: %d\r\nFrom: <carol@example.org>\r\n\r\n", number)
	for line := range slices.Chunk(random(size+number), 57) {
		text = append(base64.StdEncoding.AppendEncode(text, line), "\r\n"...)
	}
	return text
}

// TestMailServerOnOneBucket follows docs/guides/s3-mail-backend.md.
func TestMailServerOnOneBucket(t *testing.T) {
	harness.Long(t)
	if _, err := os.Stat(maddyProgram); err != nil {
		harness.Need(t, fmt.Errorf("needs Maddy; run test/install-maddy.sh: %w", err))
	}
	bin := harness.Binary(t)
	c := startMailCluster(t, bin, 4)
	c.addGateway(bin)
	firstGateway := c.daemons[len(c.daemons)-1]
	c.addGateway(bin)
	m := startMaddy(c, c.startProxy())

	const alice, bob = "alice@example.org", "bob@example.org"
	m.inbox(alice)
	m.inbox(bob)
	deliver := func(to string, letters [][]byte) {
		for _, text := range letters { // one at a time, or Maddy's SQLite is busy
			c.must(smtp.SendMail(m.smtp, nil, "carol@example.org", []string{to}, text))
		}
	}
	var small [][]byte
	for i := range 300 {
		small = append(small, letter(i, 45_000))
	}
	mixed := [][]byte{letter(0, 10), letter(1, 6000), letter(2, 400_000), letter(3, 6_000_000), letter(4, 15_000_000)}
	deliver(alice, small)
	c.awaitSpread()
	deliver(bob, mixed)
	m.has(bob, mixed)
	firstGateway.Kill()
	m.has(alice, small)

	before := len(c.list("mail", ""))
	session, _ := m.inbox(bob)
	c.must(session.Store(allMessages, &imap.StoreFlags{Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted}}, nil).Close())
	c.must(session.Expunge().Close())
	if after := len(c.list("mail", "")); before != len(small)+len(mixed) || after != len(small) {
		t.Errorf("the bucket has %d objects before the expunge, and %d after it", before, after)
	}
	deliver(bob, mixed[:3])
	m.has(bob, mixed[:3])
}
