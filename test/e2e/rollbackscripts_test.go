package e2e

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// rollbackScripts run in a mail location. The function each runs a command for every mail file.
var rollbackScripts = map[string]string{
	"sed with backups":  `each sed -i.bak s/text/TEXT/`,
	"sed twice":         `each sed -i s/text/TEXT/; each sed -i s/TEXT/NEXT/`,
	"sed and a move":    `each sed -i s/text/TEXT/; doveadm move Trash mailbox INBOX subject old`,
	"sed of metadata":   `each sed -i s/b/B/g`,
	"gzip":              `each gzip`,
	"a suffix of flags": `each sh -c 'mv "$0" "$0.CRYPT"'`,
	"changed copies":    `each sh -c 'sed s/text/TEXT/ "$0" >"$0.new"'`,
	"garbled copies":    `each sh -c 'tr a-z n-za-m <"$0" >"$0.locked"; rm "$0"'`,
}

func TestRollbackOfScriptsInMaildir(t *testing.T) { rollBackScripts(t, "maildir") }

func TestRollbackOfScriptsInSdbox(t *testing.T) {
	harness.Long(t)
	rollBackScripts(t, "sdbox")
}

func TestRollbackOfScriptsInMdbox(t *testing.T) {
	harness.Long(t)
	rollBackScripts(t, "mdbox")
}

func rollBackScripts(t *testing.T, format string) {
	const prelude = `cd "$1"; conf=$2 user=$3
		doveadm() { name=$1; shift; command doveadm -c "$conf" "$name" -u "$user" "$@"; }
		each() { files=$(find . -type f \( -name '[mu].[0-9]*' -o -path '*/cur/*' -o -path '*/new/*' \)); for f in $files; do "$@" "$f"; done; }
	`
	s := newBackedUpSiteWithTrash(t)
	for name, script := range rollbackScripts {
		t.Run(name, func(t *testing.T) {
			u := newLayoutUser(t, s.site, "mail_location = "+format+":~/mail")
			add := func(subjects ...string) []string {
				for _, subject := range subjects {
					ok(t, "APPEND", u.dovecot.session(t.Context(), u.name, nil, func(c *imapclient.Client) error { return appendMessage(c, note(subject)) }))
				}
				u.doveadm(t, "flags", "add", "-u", u.name, `\Seen`, "subject", "seen")
				v, err := viewAccount(t.Context(), u.dovecot, u.name)
				ok(t, "reading the account", err)
				return v.messages
			}
			u.doveadm(t, "mailbox", "create", "-u", u.name, "Trash")
			add("old seen", "old")
			s.backUp(t)
			args := s.command("rollback", "--yes", "--dovecot-conf", u.conf, "--at", time.Now().Format(time.RFC3339Nano), u.home)
			want := add("fresh seen", "fresh")
			must(t, 0, "sh", "-ec", prelude+script, "sh", u.home+"/mail", u.conf, u.name)
			for range 2 {
				out := harness.Run(t, args...)
				if got := add(); !slices.Equal(got, want) {
					t.Fatalf("the user has\n%s\nwant\n%s\nafter:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"), out)
				}
			}
		})
	}
}

func TestRollbackRefusesMovedDbox(t *testing.T) {
	u, _, args := newBackedUpSiteWithTrash(t).mdboxUserWithBackup(t)
	for _, dir := range []string{u.home + "/mdbox", u.home + "/mdbox/storage"} {
		ok(t, "moving", os.Rename(dir, dir+".old"))
		wantOutput(t, true, dir+`.old"; move it back`, args...)
		ok(t, "moving back", os.Rename(dir+".old", dir))
	}
	harness.Run(t, args...)
}
