package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// deliverUnsized stores messages under names without size fields, as Postfix does.
// They have one time, and pairs of them have one size.
func deliverUnsized(t *testing.T, folder string, count int, at time.Time) {
	for i := range count {
		path := fmt.Sprintf("%s/new/%d.V1I%d.mx", folder, at.Unix(), i)
		body := fmt.Appendf(nil, "Subject: %d\n\n%x\n", i, harness.Incompressible(0, 10+i/2*100_000))
		ok(t, "delivering", os.WriteFile(path, body, 0o600))
		ok(t, "chown", os.Chown(path, vmailID, vmailID))
		ok(t, "setting the time", os.Chtimes(path, at, at))
	}
}

// moveRenaming moves the inbox to Done. Dovecot renames each message, because it has learned a size that the name lacks.
func moveRenaming(t *testing.T, c *imapclient.Client, top string) {
	selectBox(t, c, "INBOX")
	_, err := c.Fetch(all(), &imap.FetchOptions{RFC822Size: true}).Collect()
	ok(t, "FETCH", err)
	_, err = c.Move(all(), "Done").Wait()
	ok(t, "MOVE", err)
	if kept, _ := filepath.Glob(top + "/.Done/*/*.V1I*"); len(kept) > 0 {
		t.Fatalf("Dovecot has not renamed %q", kept)
	}
}

func TestMailRenamedByDovecotReturnsOnce(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for origin, at := range map[string]time.Time{"delivered": time.Unix(1790000000, 123456789), "imported": time.Unix(1790000000, 0)} {
		for _, steps := range []string{"backup-trash", "trash-backup", "backup-move-backup"} {
			t.Run(origin+"-"+steps, func(t *testing.T) {
				u := newLayoutUser(t, s.site, "mail_location = maildir:~/mail")
				c := u.login(t, u.name, nil)
				ok(t, "CREATE", c.Create("Done", nil).Wait())
				deliverUnsized(t, u.home+"/mail", 4, at)
				s.backUp(t)
				moveRenaming(t, c, u.home+"/mail")
				expungeAll(t, c, "Done", 4)
				for step := range strings.SplitSeq(steps, "-") {
					switch step {
					case "backup":
						s.restore(t, "restored", "--dovecot-conf", u.conf, u.home)
					case "trash":
						wantOutput(t, false, "files restored", "trash", "restore", "--dovecot-conf", u.conf, u.home)
					case "move":
						moveRenaming(t, c, u.home+"/mail")
					}
					if inbox, done := selectBox(t, c, "INBOX"), selectBox(t, c, "Done"); inbox+done != 4 {
						t.Fatalf("after step %s, INBOX has %d messages and Done has %d, want 4 in all", step, inbox, done)
					}
				}
			})
		}
	}
}

func TestMailRenamedTwiceReturnsOnce(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "mail_location = maildir:~/mail")
	c := u.login(t, u.name, nil)
	ok(t, "CREATE", c.Create("Done", nil).Wait())
	deliverUnsized(t, u.home+"/mail", 4, time.Unix(1790000000, 0))
	moveRenaming(t, c, u.home+"/mail")
	s.backUp(t)
	selectBox(t, c, "Done")
	_, err := c.Move(all(), "INBOX").Wait()
	ok(t, "MOVE", err)
	expungeAll(t, c, "INBOX", 4)
	s.restore(t, "restored", "--dovecot-conf", u.conf, u.home)
	wantOutput(t, false, "files restored", "trash", "restore", "--dovecot-conf", u.conf, u.home)
	if inbox, done := selectBox(t, c, "INBOX"), selectBox(t, c, "Done"); inbox != 0 || done != 4 {
		t.Errorf("INBOX has %d messages and Done has %d, want 0 and 4", inbox, done)
	}
}

// deliverWithGUIDs fills an inbox as LMTP does if the first recipient has an mdbox, and as dsync does.
// The times are in whole seconds. The UID list has GUIDs, so Dovecot renames each message in a move.
func deliverWithGUIDs(t *testing.T, top string, count int, at time.Time) {
	list := fmt.Sprintf("3 V1790000000 N%d\n", count+1)
	ok(t, "creating the Maildir", os.RemoveAll(top))
	for _, dir := range []string{"", "/cur", "/new", "/tmp"} {
		mkdir(t, top+dir, vmailID, 0o700)
	}
	for i := range count {
		name := fmt.Sprintf("1790000000.M%dP1.mx,S=17,W=20", i)
		list += fmt.Sprintf("%d G%032x :%s\n", i+1, i+1, name)
		putMessage(t, top+"/cur/"+name+":2,", fmt.Sprintf("Subject: %d\n\ntext\n", i), at)
	}
	putMessage(t, top+"/dovecot-uidlist", list, time.Now())
}

func putMessage(t *testing.T, path, text string, at time.Time) {
	write(t, path, text, 0o600)
	ok(t, "chown", os.Chown(path, vmailID, vmailID))
	ok(t, "setting the time", os.Chtimes(path, at, at))
}

func TestMailRenamedWithEqualSizeFieldsReturnsOnce(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	delivered, migrated := time.Unix(1790000000, 0), time.Unix(1700000000, 0)
	for steps, at := range map[string]time.Time{
		"expunge-backup-trash":         migrated,
		"expunge-trash-backup":         migrated,
		"expunge-backup-expunge-trash": migrated,
		"delete-backup-trash":          delivered,
	} {
		t.Run(steps, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = maildir:~/mail")
			deliverWithGUIDs(t, u.home+"/mail", 4, at)
			c, folder := u.login(t, u.name, nil), "Done"
			ok(t, "CREATE", c.Create(folder, nil).Wait())
			s.backUp(t)
			selectBox(t, c, "INBOX")
			_, err := c.Move(all(), folder).Wait()
			ok(t, "MOVE", err)
			if kept, _ := filepath.Glob(u.home + "/mail/.Done/*/1790000000.*"); len(kept) > 0 {
				t.Fatalf("Dovecot has not renamed %q", kept)
			}
			for step := range strings.SplitSeq(steps, "-") {
				switch step {
				case "expunge":
					expungeAll(t, c, folder, 4)
					folder = "INBOX"
				case "delete":
					ok(t, "DELETE", c.Delete(folder).Wait())
				case "backup":
					s.restore(t, "restored", "--dovecot-conf", u.conf, u.home)
				case "trash":
					wantOutput(t, false, "files restored", "trash", "restore", "--dovecot-conf", u.conf, u.home)
				}
			}
			if inbox, done := selectBox(t, c, "INBOX"), selectBox(t, c, "Done"); inbox+done != 4 {
				t.Errorf("INBOX has %d messages and Done has %d, want 4 in all", inbox, done)
			}
		})
	}
}

func TestDifferentLookalikeDoesNotPreventARestore(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	top := s.account(t, "example.org", "alice", vmailID) + "/Maildir"
	const write = `mkdir -p "${0%/*}"; echo "$1" >"$0"; touch -d @1790000000.5 "$0"`
	must(t, 0, "sh", "-ec", write, top+"/cur/1.mx,S=4:2,", "one")
	s.backUp(t)
	must(t, 0, "sh", "-ec", write, top+"/.Work/cur/2.mx,S=4:2,", "two")
	ok(t, "expunging", os.Remove(top+"/cur/1.mx,S=4:2,"))
	s.restore(t, "would restore 1 message;", "--dry-run", top)
	wantOutput(t, false, "files restored: 1", "trash", "restore", top)
}

// A migration uploads a message once for each of its labels.
func TestSeparateUploadsReturnToTheirFolders(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	top := s.account(t, "example.org", "alice", vmailID) + "/Maildir"
	const upload = `mkdir -p "${0%/*}"; echo one >"$0"; touch -d @1700000000 "$0"`
	for i, folder := range []string{"", "/.Home", "/.Work"} {
		must(t, 0, "sh", "-ec", upload, fmt.Sprintf("%s%s/cur/179000000%d.mx,S=4:2,", top, folder, i))
	}
	s.backUp(t)
	for _, folder := range []string{"/.Home", "/.Work"} {
		ok(t, "removing a folder", os.RemoveAll(top+folder))
	}
	ok(t, "moving a message", os.MkdirAll(top+"/.Done/cur", 0o700))
	ok(t, "moving a message", os.Rename(top+"/cur/1790000000.mx,S=4:2,", top+"/.Done/cur/1790000009.mx,S=4:2,"))
	s.restore(t, "would restore 2 messages,", "--dry-run", top)
	for _, folder := range []string{"/.Home", "/.Work"} {
		s.restore(t, "would restore 1 message,", "--dry-run", top+folder)
		// Nothing shows whether the renamed message is another upload, so the admin has to decide.
		wantOutput(t, false, fmt.Sprintf("returns although it equals \"%s/.", top), "trash", "restore", "--dry-run", top+folder)
		wantOutput(t, false, "files restored: 1", "trash", "restore", top+folder)
	}
}
