package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/maildir"
)

// filed is a message in a folder, whose levels are separated by slashes. Its flags are sorted.
type filed struct{ folder, subject, flags string }

func (m filed) String() string { return fmt.Sprintf("%s: %s (%s)", m.folder, m.subject, m.flags) }

// secretBody begins the body of each message.
const secretBody = "Confidential text of "

var filedAt = time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)

func (m filed) text() string {
	return fmt.Sprintf("From: bob@example.net\nDate: %s\nMessage-ID: <%s@example.net>\nSubject: %[2]s\n\n%s%[2]s.\n", filedAt.Format(time.RFC1123Z), m.subject, secretBody)
}

// firstMail is what each user begins with. The tags have other letters in each folder of a Maildir.
var firstMail = []filed{
	{"INBOX", "invoice", `Paid \Seen`},
	{"INBOX", "question", ""},
	{"Büro", "contract", `\Flagged private`},
	{"Büro", "receipt", `Paid`},
	{"Projects/2020", "plan", `\Answered todo`},
	{"Sent", "reply", `\Seen`},
}

// setupUser is the user of one cell of the site table.
type setupUser struct {
	*setupSite
	t         *testing.T
	name      string
	separator string
	cell      cell
	said      string // by the cell's command
}

func (u *setupUser) address() string { return u.name + "@example.org" }

func (u *setupUser) accountDir() string { return filepath.Join(u.top, u.expand(u.account, u.name)) }

// makeDir creates a directory and its parents for the user.
func (u *setupUser) makeDir(dir string) { must(u.t, u.uid, "mkdir", "-p", dir) }

func (u *setupUser) session(do func(*imapclient.Client)) {
	u.t.Helper()
	ok(u.t, "IMAP", u.dovecot.session(u.t.Context(), u.address(), nil, func(c *imapclient.Client) error { do(c); return nil }))
}

func (u *setupUser) folderName(folder string) string {
	return strings.ReplaceAll(folder, "/", u.separator)
}

func (u *setupUser) fill() {
	u.makeDir(filepath.Join(u.accountDir(), u.home))
	u.session(func(c *imapclient.Client) {
		inbox, err := c.List("", "INBOX", nil).Collect()
		ok(u.t, "LIST", err)
		u.separator = string(inbox[0].Delim)
		for _, m := range firstMail {
			u.add(c, m)
		}
		if u.sentAlias != "" {
			ok(u.t, "CREATE", c.Create(u.sentAlias, nil).Wait())
		}
	})
	u.wantMail("at first", firstMail)
}

func (u *setupUser) add(c *imapclient.Client, m filed) {
	folder := u.folderName(m.folder)
	if _, err := c.Status(folder, &imap.StatusOptions{NumMessages: true}).Wait(); err != nil {
		ok(u.t, "CREATE", errors.Join(c.Create(folder, nil).Wait(), c.Subscribe(folder).Wait()))
	}
	options := &imap.AppendOptions{Time: filedAt}
	for flag := range strings.FieldsSeq(m.flags) {
		options.Flags = append(options.Flags, imap.Flag(flag))
	}
	wire := strings.ReplaceAll(m.text(), "\n", "\r\n")
	cmd := c.Append(folder, int64(len(wire)), options)
	_, err := cmd.Write([]byte(wire))
	ok(u.t, "sending a message", errors.Join(err, cmd.Close()))
	_, err = cmd.Wait()
	ok(u.t, "APPEND", err)
}

// expungeFirst expunges the oldest message of a folder.
func (u *setupUser) expungeFirst(c *imapclient.Client, folder string) {
	selectBox(u.t, c, u.folderName(folder))
	ok(u.t, "STORE", storeFlags(c, imap.SeqSetNum(1), imap.StoreFlagsAdd, imap.FlagDeleted))
	ok(u.t, "EXPUNGE", c.Expunge().Close())
}

// mayBeEmpty has the folders that Dovecot creates, and the parents of the tests' folders.
var mayBeEmpty = []string{"INBOX", "Sent", "Drafts", "Trash", "Junk", "Spam", "Projects", "Reçus"}

// view returns the mail that a new session finds. An unexpected empty folder is an entry without a subject.
func (u *setupUser) view() (mail []filed) {
	u.t.Helper()
	u.session(func(c *imapclient.Client) {
		folders, err := c.List("", "*", nil).Collect()
		ok(u.t, "LIST", err)
		for _, f := range folders {
			if slices.Contains(f.Attrs, imap.MailboxAttrNoSelect) || f.Mailbox == u.sentAlias {
				continue
			}
			folder := strings.ReplaceAll(f.Mailbox, u.separator, "/")
			if selectBox(u.t, c, f.Mailbox) > 0 {
				mail = append(mail, u.readSelected(c, folder)...)
			} else if !slices.Contains(mayBeEmpty, folder) {
				mail = append(mail, filed{folder: folder})
			}
		}
	})
	return mail
}

func (u *setupUser) readSelected(c *imapclient.Client, folder string) (mail []filed) {
	messages, err := c.Fetch(all(), &imap.FetchOptions{Flags: true, InternalDate: true, BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
	ok(u.t, "FETCH in "+folder, err)
	for _, m := range messages {
		var flags []string
		for _, flag := range m.Flags {
			if flag != `\Recent` {
				flags = append(flags, string(flag))
			}
		}
		mail = append(mail, recognizeFiled(u.t, folder, string(fromWire(m.FindBodySection(whole))), flags, m.InternalDate))
	}
	return mail
}

// recognizeFiled requires the whole text and the time of arrival. Status fields may precede the text.
func recognizeFiled(t *testing.T, folder, text string, flags []string, arrival time.Time) filed {
	_, subject, _ := strings.Cut(text, secretBody)
	subject, _, _ = strings.Cut(subject, ".")
	slices.Sort(flags)
	m := filed{folder, subject, strings.Join(flags, " ")}
	if !strings.HasSuffix(text, m.text()) || !arrival.Equal(filedAt) {
		t.Errorf("%v arrived at %v, with the text %q", m, arrival, text)
	}
	return m
}

func describeFiled(mail []filed) string {
	var lines []string
	for _, m := range mail {
		lines = append(lines, m.String())
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// wantMail checks the files first, because Dovecot may replace one that it cannot read.
func (u *setupUser) wantMail(when string, want []filed) {
	u.t.Helper()
	u.checkFiles()
	if got := describeFiled(u.view()); got != describeFiled(want) {
		u.t.Fatalf("%s, IMAP shows:\n%s\nwant:\n%s", when, got, describeFiled(want))
	}
}

// eachFile visits the mail of all users, and Dovecot's other files for them.
func (u *setupUser) eachFile(visit func(path string, info fs.FileInfo)) {
	for _, top := range []string{u.top, u.local} {
		ok(u.t, "listing the files", filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
			if err == nil && strings.Contains(strings.TrimPrefix(path, top), "/"+u.name) {
				visit(path, info)
			}
			if errors.Is(err, fs.ErrNotExist) { // Dovecot's indexer may still run
				return nil
			}
			return err
		}))
	}
}

func hasSecret(t *testing.T, path string, info fs.FileInfo) bool {
	if !info.Mode().IsRegular() {
		return false
	}
	text, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		ok(t, "reading", err)
	}
	return strings.Contains(string(text), secretBody)
}

// checkFiles requires the user as the owner, no plain text in an encrypted account, and no temporary files.
func (u *setupUser) checkFiles() {
	u.eachFile(func(path string, info fs.FileInfo) {
		if owner := int(info.Sys().(*syscall.Stat_t).Uid); owner != u.uid && info.Mode().Type() != fs.ModeSymlink {
			u.t.Errorf("%s belongs to UID %d", path, owner)
		}
		if u.encrypted && hasSecret(u.t, path, info) {
			u.t.Errorf("%s is not encrypted", path)
		}
	})
	if left := must(u.t, 0, "find", u.temp, "-type", "f", "-size", "+0"); left != "" {
		u.t.Errorf("temporary files remain:\n%s", left)
	}
}

// listFiles leaves out the files that Dovecot changes when it only reads.
func (u *setupUser) listFiles() (list []string) {
	u.eachFile(func(path string, info fs.FileInfo) {
		isIndex := maildir.HasRole(info.Name(), maildir.Index|maildir.Lock) || strings.Contains(path, "/fts-flatcurve")
		if info.Mode().IsRegular() && !isIndex {
			list = append(list, fmt.Sprint(path, " ", info.Size()))
		}
	})
	return list
}

// succeeds runs the cell's command. If the table has a refusal, it checks that nothing changes, and returns false.
func (u *setupUser) succeeds(args ...string) bool {
	u.t.Helper()
	if u.cell.outcome != refusal {
		u.said += u.run(args...)
		return true
	}
	mail, files := u.view(), u.listFiles()
	out, err := u.try(args...)
	u.said = out
	if err == nil {
		u.t.Errorf("pillarbox %s must refuse:\n%s", strings.Join(args, " "), out)
	}
	if after := u.listFiles(); !slices.Equal(after, files) {
		u.t.Errorf("the refusal has changed the files from\n%s\nto\n%s", strings.Join(files, "\n"), strings.Join(after, "\n"))
	}
	u.wantMail("after the refusal", mail)
	return false
}

// run requires success, and that the command has found the user's Dovecot.
func (u *setupUser) run(args ...string) string {
	u.t.Helper()
	out, err := u.try(args...)
	u.t.Logf("pillarbox %s:\n%s", strings.Join(args, " "), out)
	ok(u.t, "the command", err)
	if strings.Contains(out, "no mail server has confirmed") {
		u.t.Error("the command has not asked Dovecot")
	}
	return out
}
