package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// helpdeskAPI starts a dashboard, and returns a function that sends it a request and decodes the response.
func helpdeskAPI(t *testing.T, mount, dovecotConf string) func(method, path, body string, response any) {
	addr := harness.FreePort(t)
	d := harness.Daemon(t, exec.Command(harness.Binary(t), "dashboard", "--addr", addr, "--state-dir", t.TempDir()+"/state", "--dovecot-conf", dovecotConf, mount))
	d.Await("the dashboard serves", func() bool { return strings.Contains(d.Log(), "serving the dashboard") })
	token := strings.TrimSpace(harness.Run(t, "access", "create", "--role", "admin", filepath.Base(t.Name()), mount))
	return func(method, path, body string, response any) {
		t.Helper()
		req, err := http.NewRequest(method, "http://"+addr+"/api/v1"+path, strings.NewReader(body))
		ok(t, "the request", err)
		req.Header.Set("Authorization", "Bearer "+token)
		res, err := http.DefaultClient.Do(req)
		ok(t, path, err)
		text, err := io.ReadAll(res.Body)
		ok(t, path, err)
		ok(t, path, res.Body.Close())
		if res.StatusCode >= 300 || strings.Contains(string(text), `"state"`) && !strings.Contains(string(text), `"state": "done"`) {
			t.Fatalf("%s %s %s: status %d:\n%s", method, path, body, res.StatusCode, text)
		}
		ok(t, path, json.Unmarshal(text, response))
	}
}

func TestHelpdeskWithDovecot(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	for name, location := range map[string]string{
		"maildir": "maildir:~/Maildir", "control": "maildir:~/Maildir:CONTROL=~/control", "sdbox": "sdbox:~/sdbox", "mdbox": "mdbox:~/mdbox",
	} {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+location)
			api, account := helpdeskAPI(t, s.mail, u.conf), "?wait=120&name=layouts.test/"+name
			c := u.login(t, u.name, nil)
			fillFolder(t, c, "Work")
			link, foreign := u.home+"/sdbox/mailboxes/Link", s.mail+"/other.test/bob"
			if name == "sdbox" { // only the backup has this shared folder
				ok(t, "the other account", os.MkdirAll(foreign, 0o755))
				ok(t, "its folder", exec.Command("cp", "-a", u.home+"/sdbox/mailboxes/Work", foreign).Run())
				ok(t, "the link", os.Symlink(foreign+"/Work", link))
			}
			s.backUp(t)
			ok(t, "removing the link", os.RemoveAll(link))
			u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Work", "uid", "1:5")
			harness.Run(t, "trash", "purge", "--yes", u.home)
			u.doveadm(t, "expunge", "-u", u.name, "mailbox", "Work", "all")

			// A restore from the trash rebuilds the index of an sdbox, so the next one finds no flags there.
			tags, losesFlags := []imap.Flag{"Tax"}, name == "sdbox"
			if losesFlags {
				tags = nil
			}
			bringBack := func(subject string, found, total int) {
				t.Helper()
				var job struct {
					ID     string
					Search struct {
						Found int
						Gaps  []string
					}
				}
				api("POST", "/account/search"+account, fmt.Sprintf(`{"folder": "work", "subject": %q}`, subject), &job)
				if job.Search.Found != found || len(job.Search.Gaps) > 0 {
					t.Fatalf("the search for %q has the result %+v, want %d messages", subject, job.Search, found)
				}
				restoration := fmt.Sprintf(`{"search": %q, "without_flags": %v}`, job.ID, losesFlags)
				for range 2 { // as a panel does after a lost response
					api("POST", "/account/restore"+account, restoration, &job)
				}
				if n := selectBox(t, u.login(t, u.name, nil), "Work"); int(n) != total {
					t.Fatalf("after the restore of %q, the folder has %d messages, want %d", subject, n, total)
				}
			}
			var shared struct{ Search struct{ Found, Backups int } }
			if api("POST", "/account/search"+account, `{"folder": "link"}`, &shared); shared.Search.Found > 0 || shared.Search.Backups == 0 {
				t.Errorf("the search in a formerly shared folder has the result %+v", shared.Search)
			}
			bringBack("invoice 2", 1, 1)
			bringBack("invoice 7", 1, 2)
			bringBack("invoice", 8, 10)
			u.wantTen(t, "Work", "the restores", tags...)

			api("DELETE", "/account"+account, "", new(any)) // with open sessions
			if _, err := os.Lstat(u.home); err == nil || c.Noop().Wait() == nil {
				t.Fatal("the home or its session has outlived the removal")
			}
			api("POST", "/account/restore"+account, "", new(any))
			u.wantTen(t, "Work", "the return of the account", tags...)

			api("PUT", "/account?name=new.test/"+name, "", new(any))
			var st syscall.Stat_t
			if err := syscall.Stat(s.mail+"/new.test/"+name, &st); err != nil || st.Uid != vmailID {
				t.Errorf("a new home belongs to %d, and not to Dovecot's user: %v", st.Uid, err)
			}
		})
	}
}
