package maildir

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func matcher(expr string) func(string) bool { return regexp.MustCompile(expr).MatchString }

// The rules of release 0.5, without any reference to the table. Do not change them.
var (
	wasDelivered   = matcher(`^\d{9,}\.`)
	wasTemporary   = matcher(`^(\.?temp\.|\.nfs|dovecot\.index\.(cache|thread)|maildirsize)|\.(lock|newlock|tmp|log\.2)$|\.lock\.`)
	wasIgnored     = matcher(`^(\.|dovecot)`)
	wasSdbox       = matcher(`^u\.\d*$`)
	wasMdbox       = matcher(`^m\.\d*$`)
	wasCyrus       = matcher(`^\d+\.$`)
	wasDeleted     = matcher(`^\.\.DOVECOT-`)
	wasSearchIndex = matcher(`^dovecot\.index\.search|^(iamglass|v\.tmp|flintlock|flatcurve-lock|cyrus\.squat(\.NEW)?|` +
		`(postlist|termlist|position|docdata|spelling|synonym)\.glass|db_[0-9a-f]{32}_exp\.db(-journal)?)$`)
	wasLock = matcher(`^(dovecot-(uidlist|acl|attributes)|courier|\.?subscriptions|maildirsize|\.dovecot\.lda-dupes)\.lock$|` +
		`^dovecot\.(list\.|map\.)?index(\.pvt)?\.(log\.newlock|(log|cache|thread)\.lock)$`)
)

func checkFrozen(t *testing.T, name string) {
	same := func(rule string, got, want bool) {
		if got != want {
			t.Errorf("%s is %v for %q, unlike in release 0.5", rule, got, name)
		}
	}
	disposable := wasTemporary(name) && !wasDelivered(name)
	same("Disposable", HasRole(name, Disposable), disposable)
	same("SearchIndex", IsSearchIndex(name), wasSearchIndex(name))
	same("Lock", HasRole(name, Lock), wasLock(name))
	same("IsLockName", IsLockName(name), wasLock(name))
	same("IsCyrusMessage", IsCyrusMessage(name), wasCyrus(name))
	same("IsDeletedFolder", IsDeletedFolder(name), wasDeleted(name))
	message := !disposable && !wasIgnored(name)
	for dir, want := range map[string]bool{"cur": message, "new": message, "dbox-Mails": wasSdbox(name), "tmp": false, "storage": false} {
		same("IsMessage in "+dir, IsMessage(dir, name), want)
		same("IsMdboxFile in "+dir, IsMdboxFile(dir, name), dir == "storage" && wasMdbox(name))
	}
}

func FuzzFrozenRules(f *testing.F) {
	for _, name := range []string{"", ".", "u.", "m.", "u.1x", "12345678.lock", "123456789.lock", "..DOVECOT-TrasH", "dovecot.index.log.lock\n"} {
		f.Add(name)
	}
	f.Fuzz(checkFrozen)
}

// The names include every string in the table's source, so that a new row cannot go untested.
func TestFrozenRules(t *testing.T) {
	names := []string{"v"}
	for _, list := range examples {
		names = append(names, strings.Fields(list)...)
	}
	for _, file := range []string{"names.go", "roles.go", "message.go"} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, quoted := range regexp.MustCompile(`"(.*?)"`).FindAllStringSubmatch(string(source), -1) {
			names = append(names, quoted[1])
		}
	}
	for _, name := range names {
		for _, before := range []string{"", ".", "x", "1700000000."} {
			for _, after := range []string{"", "1", ".lock", ".newlock", ".tmp", ".NEW", "-journal"} {
				checkFrozen(t, before+name+after)
			}
		}
	}
}

func TestFrozenNames(t *testing.T) {
	const want = "[cur new dbox-Mails] [xapian-indexes fts-flatcurve] " +
		"[postlist.glass termlist.glass position.glass docdata.glass spelling.glass synonym.glass] iamglass :2,\n"
	if got := fmt.Sprintln(MessageDirs, SearchIndexDirs, XapianTables, XapianVersionFile, FlagsMark); got != want {
		t.Errorf("volume.Apply uses the names %q, and in release 0.5 %q", got, want)
	}
}
