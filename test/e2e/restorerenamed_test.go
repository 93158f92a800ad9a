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

func TestLookalikesDoNotPreventARestore(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for name, c := range map[string]struct{ text, time string }{"different": {"two", "@1790000000.5"}, "uploaded": {"one", "@1790000000"}} {
		top := s.account(t, "example.org", name, vmailID) + "/Maildir"
		const write = `mkdir -p "${0%/*}"; echo "$1" >"$0"; touch -d "$2" "$0"`
		must(t, 0, "sh", "-ec", write, top+"/cur/1.mx,S=4:2,", "one", c.time)
		s.backUp(t)
		must(t, 0, "sh", "-ec", write, top+"/.Work/cur/2.mx,S=4:2,", c.text, c.time)
		ok(t, "expunging", os.Remove(top+"/cur/1.mx,S=4:2,"))
		s.restore(t, "would restore 1 message;", "--dry-run", top)
		wantOutput(t, false, "files restored: 1", "trash", "restore", top)
	}
}
