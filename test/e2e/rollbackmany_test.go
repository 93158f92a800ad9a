package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

func TestRollbackOfManyMaildirs(t *testing.T) { rollBackMany(t, "maildir") }

func TestRollbackOfManyMdboxes(t *testing.T) {
	harness.Long(t)
	rollBackMany(t, "mdbox")
}

// rollBackMany has more accounts than one temporary store takes. One of the last is removed, and the others have lost their mail.
func rollBackMany(t *testing.T, format string) {
	const accounts = 18
	s := newBackedUpSiteWithTrash(t)
	u := newLayoutUser(t, s.site, "mail_location = "+format+":~/mail")
	var users, homes []string
	for i := range accounts {
		local := fmt.Sprintf("u%02d", i)
		users, homes = append(users, local+"@layouts.test"), append(homes, s.account(t, "layouts.test", local, vmailID))
		ok(t, "APPEND", u.dovecot.session(t.Context(), users[i], nil, func(c *imapclient.Client) error { return appendMessage(c, note(local)) }))
	}
	s.backUp(t)
	args := s.command("rollback", "--yes", "--format=json", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), filepath.Dir(u.home))
	for i, home := range homes {
		u.doveadm(t, "expunge", "-u", users[i], "mailbox", "INBOX", "all")
		write(t, home+"/.forward", "thief@example.net\n", 0o644)
	}
	ok(t, "removing an account", os.RemoveAll(homes[accounts-1]))

	out, err := exec.Command(harness.Binary(t), args...).Output()
	ok(t, "the rollback", err)
	var result struct {
		Reached time.Time
		Paths   []struct {
			Changes []struct{ Action, Path string }
		}
	}
	ok(t, "reading the result", json.Unmarshal(out, &result))
	var removed []string
	for _, c := range result.Paths[0].Changes {
		if c.Action == "removed" {
			removed = append(removed, filepath.Dir(c.Path))
		}
	}
	if result.Reached.IsZero() || !slices.Equal(removed[:min(len(removed), accounts-1)], homes[:accounts-1]) {
		t.Errorf("the result lacks its time, or lists other accounts:\n%s", out)
	}
	for i, user := range users {
		v, err := viewAccount(t.Context(), u.dovecot, user)
		want := fmt.Sprintf("INBOX [] %q", note(filepath.Base(homes[i])))
		if err != nil || !slices.Equal(v.messages, []string{want}) || exists(homes[i]+"/.forward") {
			t.Errorf("%s has %q (%v), or still forwards mail", user, v.messages, err)
		}
	}
}
