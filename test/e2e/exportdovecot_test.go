package e2e

import (
	"archive/zip"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/internal/core/wait"
	"pillarbox/test/harness"
)

// zipContents returns the files of a zip by name.
func zipContents(t *testing.T, file string) map[string]string {
	t.Helper()
	archive, err := zip.OpenReader(file)
	ok(t, "opening the zip", err)
	contents := map[string]string{}
	for _, f := range archive.File {
		text, err := fs.ReadFile(archive, f.Name)
		ok(t, "reading the zip", err)
		contents[f.Name] = string(text)
	}
	ok(t, "closing the zip", archive.Close())
	return contents
}

func (u layoutUser) exportZip(t *testing.T, fails bool, want string) map[string]string {
	t.Helper()
	file := t.TempDir() + "/mail.zip"
	wantOutput(t, fails, want, "export", "--dovecot-conf", u.conf, u.home, file)
	return zipContents(t, file)
}

// TestExportHasWhatOnlyDovecotKnows needs more than a Maildir's files: their names have letters for only 26 tags.
func TestExportHasWhatOnlyDovecotKnows(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	var tags []string
	for i := range 30 {
		tags = append(tags, fmt.Sprint("tag", i))
	}
	for name, location := range map[string]string{"maildir": "maildir:~/Maildir", "control": "maildir:~/Maildir:CONTROL=~/control", "mdbox": "mdbox:~/mdbox"} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s, "mail_location = "+location)
			ok(t, "APPEND", appendMessage(u.login(t, u.name, nil), []byte("Subject: tagged\r\n\r\n\f\r\nFrom here\r\n")))
			u.doveadm(t, "flags", "add", "-u", u.name, `\Seen `+strings.Join(tags, " "), "all")
			inbox := u.exportZip(t, false, "exported 1 message in")["Inbox"]
			if !strings.HasSuffix(inbox, "Keys: "+strings.Join(tags, " ")+"\nX-Pillarbox-Flags: S\nSubject: tagged\n\n\f\n>From here\n\n") {
				t.Errorf("the inbox is %q", inbox)
			}
		})
	}
	t.Run("namespace", func(t *testing.T) {
		u := newLayoutUser(t, s, "namespace inbox {\ninbox = yes\nseparator = /\n}\nnamespace old {\nseparator = /\nprefix = Old/\nlocation = mdbox:~/old\n}")
		fillFolder(t, u.login(t, u.name, nil), "Old/100% *")
		if contents := u.exportZip(t, false, "exported 10 messages"); strings.Count(contents["Old.sbd/100% _"], "Keys: Tax\n") != 10 {
			t.Errorf("the zip has %s", contents["SHA256SUMS"])
		}
	})
}

// TestExportSkipsLinkedFolder: Dovecot follows such a link, which may lead to the mail of another user.
func TestExportSkipsLinkedFolder(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	for name, layout := range map[string]struct{ location, prefix string }{
		"utf8":  {"maildir:~/Maildir:UTF-8", "/Maildir/."},
		"sdbox": {"sdbox:~/sdbox", "/sdbox/mailboxes/"},
	} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s, "mail_location = "+layout.location)
			other := s.account(t, "other.test", name, vmailID)
			fillFolder(t, u.login(t, u.name, nil), "Work")
			fillFolder(t, u.login(t, name+"@other.test", nil), "Secret")
			link := u.home + layout.prefix + "Link"
			ok(t, "linking the folder", os.Symlink(other+layout.prefix+"Secret", link))
			u.wantTen(t, "Link", "the link")
			if contents := u.exportZip(t, false, link); contents["Link"] != "" || strings.Count(contents["Work"], "\nSubject: invoice") != 10 {
				t.Errorf("the zip has %s", contents["SHA256SUMS"])
			}
		})
	}
}

func TestExportOfBackupHasAllTags(t *testing.T) {
	harness.Long(t)
	s := newBackedUpSiteWithTrash(t)
	var tags string
	for i := range 30 {
		tags += fmt.Sprint(" tag", i)
	}
	for name, index := range map[string]string{"inside": "", "outside": ":INDEX=" + s.mail + "/layouts.test/indexes"} {
		t.Run(name, func(t *testing.T) {
			s.account(t, "layouts.test", "indexes"+strings.TrimPrefix(name, "outside"), vmailID)
			u, file := newLayoutUser(t, s.site, "mail_location = maildir:~/Maildir"+index), t.TempDir()+"/mail.zip"
			ok(t, "APPEND", appendMessage(u.login(t, u.name, nil), []byte("Subject: tagged\r\n\r\nText.\r\n")))
			u.doveadm(t, "flags", "add", "-u", u.name, tags[1:], "all")
			s.backUp(t)
			export := []string{"export", "--dovecot-conf", u.conf, "--key-file", s.keys, "--from", s.base + "/backups", u.home, file}
			if index != "" {
				wantOutput(t, true, "only its first 26 tags", export...)
				return
			}
			harness.Run(t, export...)
			if inbox := zipContents(t, file)["Inbox"]; !strings.Contains(inbox, "Keys:"+tags+"\n") {
				t.Errorf("the inbox is %q", inbox)
			}
		})
	}
}

func TestExportNamesMessageThatDovecotCannotRead(t *testing.T) {
	harness.Long(t)
	u := newLayoutUser(t, newSite(t), "mail_plugins = $mail_plugins zlib\nprotocol imap {\nmail_plugins = $mail_plugins zlib\n}\nplugin {\nzlib_save = lz4\n}")
	fillFolder(t, u.login(t, u.name, nil), "Work")
	files, err := filepath.Glob(u.home + "/Maildir/.Work/cur/*")
	ok(t, "listing the folder", err)
	ok(t, "damaging a message", os.Truncate(files[4], 60))
	if work := u.exportZip(t, true, "folder Work, UID 5")["Work"]; strings.Count(work, "\nSubject: invoice") != 9 {
		t.Errorf("the folder has %d messages, want the other 9", strings.Count(work, "\nSubject: invoice"))
	}
}

// TestExportWhileUserMovesMail exports accounts whose user files some messages meanwhile.
func TestExportWhileUserMovesMail(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	for _, format := range []string{"maildir", "sdbox"} {
		t.Run(format, func(t *testing.T) {
			const messages = 60
			folders := []string{"A", "INBOX", "Z"}
			u := newLayoutUser(t, s, "mail_location = "+format+":~/mail")
			c := u.login(t, u.name, nil)
			for i := range messages {
				ok(t, "APPEND", appendMessage(c, fmt.Appendf(nil, "Subject: letter %d.\r\n\r\n%s", i, strings.Repeat("some text\r\n", 2000))))
			}
			u.doveadm(t, "mailbox", "create", "-u", u.name, "A", "Z")
			random := harness.Rand(t)
			for range 4 {
				moved := make(chan error, 1)
				go func() {
					var err error
					for i := 1; i <= 9 && err == nil; i++ {
						pause := time.Duration(random.ExpFloat64() * float64(200*time.Millisecond))
						err = errors.Join(wait.Sleep(t.Context(), pause), moveFirst(c, folders[i%3], folders[(i+1+random.IntN(2))%3]))
					}
					moved <- err
				}()
				all := strings.Join(slices.Collect(maps.Values(u.exportZip(t, false, "exported 60 messages"))), "")
				ok(t, "moving mail", <-moved)
				for i := range messages {
					if n := strings.Count(all, fmt.Sprintf("Subject: letter %d.\n", i)); n != 1 {
						t.Errorf("the zip has letter %d %d times", i, n)
					}
				}
			}
		})
	}
}

func moveFirst(c *imapclient.Client, from, to string) error {
	selected, err := c.Select(from, nil).Wait()
	if err == nil && selected.NumMessages > 0 {
		_, err = c.Move(imap.SeqSetNum(1), to).Wait()
	}
	return err
}
