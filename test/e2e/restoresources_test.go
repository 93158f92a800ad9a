package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

// sourceCase is a loss that the trash, a backup and a rescue must each undo.
type sourceCase struct {
	before, loss string // scripts that run in the home; see sourceScript
	path         string // to restore, below the home
	want         string // see filesOf
	refusal      string // in the output
	only         string // the sources that can have the mail; "" for all

	// except has the intended differences, by source.
	except map[string]sourceOutcome
}

type sourceOutcome struct{ want, refusal string }

// sourceScript defines 'folder DIR...', 'put FILE TEXT', two names of deliveries, and 'descend', which enters a path that is too long.
// Each home begins with an empty inbox.
const sourceScript = `umask 077; cd "$0"
folder() { for f; do mkdir -p "$f/cur" "$f/new" "$f/tmp"; done; }
put() { echo "$2" >"$1"; }
descend() { n=$(printf %0200d 0); for i in $(seq 25); do mkdir $n; cd -P $n; done; }
id=1700000000.mx precise=1700000000.M1P2.mx
`

var sourceCases = map[string]sourceCase{
	"expunged": {before: "put cur/1:2,S a; put new/2 b; put cur/3:2, c", loss: "rm cur/1* new/2", want: "cur/1:2,S=a cur/3:2,=c new/2=b"},
	"flagged":  {before: "put cur/1:2, a", loss: "mv cur/1:2, cur/1:2,F", want: "cur/1:2,F=a"},
	"moved":    {before: "folder .A; put cur/1:2, a", loss: "mv cur/1:2, .A/cur", want: ".A/cur/1:2,=a"},
	"renamed-copy": {
		before: "folder .A; put cur/1:2, a", loss: "cp -p cur/1:2, .A/cur/9:2,; rm cur/1:2,", want: ".A/cur/9:2,=a",
	},
	"lookalike": {
		before: "folder .A; put cur/1:2, a", loss: "put .A/cur/9:2, b; touch -r cur/1:2, .A/cur/9:2,; rm cur/1:2,", want: ".A/cur/9:2,=b cur/1:2,=a",
	},
	"three-folders": {
		before: "folder .A .B .C; put .A/cur/1:2, a; ln .A/cur/1:2, .B/cur; ln .A/cur/1:2, .C/cur; sleep 11", loss: "rm .?/cur/*",
		want: ".A/cur/1:2,=a .B/cur/1:2,=a .C/cur/1:2,=a",
	},
	"renamed-folder": {before: "folder .A; put .A/cur/1:2, a", loss: "mv .A .B; rm .B/cur/*", want: ".B/cur/1:2,=a"},
	"folder-named-new": {
		before: "folder .new; put .new/cur/1:2, a", loss: "rm .new/cur/*", path: "/new", want: ".new/cur/1:2,=a",
	},
	"shared-folder": {
		before: "folder .A; touch .A/maildirfolder; put .A/dovecot-acl anyone; put .A/cur/1:2, a", loss: "rm -r .A; put dovecot-acl-list stale",
		want: ".A/cur/1:2,=a .A/dovecot-acl=anyone .A/maildirfolder=",
	},
	"recreated-folder": {
		before: "folder .A; put .A/dovecot-acl anyone; put .A/cur/1:2, a", loss: "rm -r .A; folder .A; put dovecot-acl-list stale",
		want: ".A/cur/1:2,=a .A/dovecot-acl=anyone",
	},
	"other-rights": {
		before: "folder .A; put .A/dovecot-acl boss; put .A/cur/1:2, a", loss: "rm -r .A; folder .A; put .A/dovecot-acl anyone",
		want: ".A/dovecot-acl=anyone", refusal: "created again with other rights",
		except: map[string]sourceOutcome{"rescue": {".A/dovecot-acl=anyone rescued/.A/dovecot-acl=boss", "created again with other rights"}},
	},
	"keywords": {
		before: "folder .A; put .A/dovecot-keywords '0 Tax'; put .A/cur/1:2,a a", loss: "rm -r .A; folder .A; put .A/dovecot-keywords '0 Junk'",
		want: ".A/cur/1:2,b=a .A/dovecot-keywords=0 Junk,1 Tax",
	},
	"subscription": {
		before: "folder .A; put subscriptions A; put .A/cur/1:2, a; touch .A/maildirfolder", loss: "rm -r .A; put subscriptions B",
		want: ".A/cur/1:2,=a .A/maildirfolder= subscriptions=B,A",
		except: map[string]sourceOutcome{
			"trash":  {want: ".A/cur/1:2,=a .A/maildirfolder= subscriptions=B"}, // only a folder that Dovecot has deleted is subscribed
			"rescue": {want: ".A/cur/1:2,=a .A/maildirfolder= rescued/subscriptions=A subscriptions=B,A"},
		},
	},
	"uids": {
		before: `put cur/1:2, a; printf '3 V1 N2\n1 :1\n' >dovecot-uidlist`, loss: "rm cur/*", want: "cur/1:2,=a dovecot-uidlist=3 V1 N2,1 :1,2 :1",
	},
	"quota": {
		before: "head -c 2000000 /dev/urandom >cur/1:2,", loss: `rm cur/*; "$1" quota set --yes "$0" 1MiB`, refusal: "the account's quota can take only",
	},
	"sparse": {
		before: "truncate -s 100M cur/1:2,; printf a >>cur/1:2,; truncate -s 200M cur/1:2,", loss: "rm cur/*", want: "cur/1:2,=sparse, 200 MiB",
	},
	"deep": {
		before: `put cur/1:2, a; (descend; put f x; rm f)`, loss: "rm cur/*", want: "cur/1:2,=a",
	},
	// A rescue cannot tell which of two diverged stores has the right text, so it keeps both.
	"replaced": {
		before: "put cur/1:2, a", loss: "put tmp/x bad; mv tmp/x cur/1:2,; mv cur/1:2, cur/1:2,F", want: "cur/1_restored:2,F=a",
		except: map[string]sourceOutcome{"rescue": {want: "cur/1:2,F=bad rescued/cur/1:2,=a"}},
	},
	"overwritten": {
		before: "put cur/1:2, a", loss: "touch -r cur/1:2, tmp/x; put cur/1:2, b; touch -r tmp/x cur/1:2,; rm tmp/x", want: "cur/1_restored:2,=a", only: "backup rescue",
		except: map[string]sourceOutcome{"rescue": {want: "cur/1:2,=b rescued/cur/1:2,=a"}},
	},
	"overwritten-and-resized": { // Dovecot corrects the sizes in a name
		before: "put cur/1,S=2,W=3:2, a", loss: "put cur/1,S=2,W=3:2, bad; mv cur/1,S=2,W=3:2, cur/1,S=4:2,", want: "cur/1_restored,S=2,W=3:2,=a", only: "backup",
	},
	"overwritten-and-moved": {
		before: "folder .A; put cur/1:2, a", loss: "put cur/1:2, bad; mv cur/1:2, .A/cur", want: ".A/cur/1_restored:2,=a", only: "backup",
	},
	"overwritten-and-moved-under-another-name": {
		before: "folder .A; put cur/1:2, a", loss: "put cur/1:2, bad; mv cur/1:2, .A/cur/9:2,F", want: ".A/cur/1_restored:2,F=a", only: "backup",
	},
	"replaced-and-moved": {
		before: "folder .A; put cur/$id:2, a", loss: "put tmp/x bad; mv tmp/x cur/$id:2,; mv cur/$id:2, .A/cur", want: ".A/cur/1700000000.mx_restored:2,=a",
		except: map[string]sourceOutcome{"rescue": {want: ".A/cur/1700000000.mx:2,=bad rescued/cur/1700000000.mx:2,=a"}},
	},
	"replaced-by-equal-size-and-moved": {
		before: "folder .A; put cur/$id:2, a", loss: "put tmp/x b; mv tmp/x cur/$id:2,; mv cur/$id:2, .A/cur", want: ".A/cur/1700000000.mx_restored:2,=a", only: "trash backup",
	},
	"copied-and-overwritten": {
		before: "folder .A; put cur/1:2, a", loss: "cp -p cur/1:2, .A/cur; put cur/1:2, bad", want: ".A/cur/1:2,=a cur/1_restored:2,=a", only: "backup",
	},
	"replacement-interrupted": {
		before: "put cur/1:2, a", loss: "cp -p cur/1:2, cur/1_restored$(($(stat -c %i cur/1:2,) & 0xffff)):2,; put cur/1:2, bad; mv cur/1:2, cur/9:2,",
		want: "cur/1_restored:2,=a", only: "backup",
	},
	"ransomed": {
		before: "put cur/1:2,S a", loss: "put tmp/x bad; mv tmp/x cur/1:2,S; mv cur/1:2,S cur/1:2,S.locked", want: "cur/1_restored:2,S=a", only: "trash backup",
	},
	"ransomed-in-new": {
		before: "put new/$precise,S=2,W=3 a", loss: "put new/$precise,S=2,W=3.locked bad; rm new/*=3", want: "new/1700000000.M1P2.mx_restored,S=2,W=3=a", only: "trash backup",
	},
	"ransomed-in-new-and-moved": {
		before: "folder .A; put new/$precise a", loss: "put .A/cur/$precise.id7.locked:2,S bad; rm new/*", want: ".A/cur/1700000000.M1P2.mx_restored:2,S=a", only: "trash backup",
	},
	"extended-name": {before: "put new/$precise a", loss: "cp new/$precise new/$precise.bak; rm new/*.mx", want: "new/1700000000.M1P2.mx.bak=a", only: "backup"},
	// The names do not prove that these are bad copies, so they stay.
	"name-of-another-host": {
		before: "put new/$id a", loss: "put new/$id.org b; rm new/$id", want: "new/1700000000.mx.org=b new/1700000000.mx=a",
	},
	"replaced-and-moved-under-another-name": {
		before: "folder .A; put cur/$id:2, a", loss: "put tmp/x b; mv tmp/x cur/$id:2,; mv cur/$id:2, .A/cur/9:2,", want: ".A/cur/9:2,=b cur/1700000000.mx:2,=a", only: "trash backup",
	},
	"replaced-and-moved-with-a-plain-name": {
		before: "folder .A; put cur/1:2, a", loss: "put tmp/x b; mv tmp/x cur/1:2,; mv cur/1:2, .A/cur", want: ".A/cur/1:2,=b cur/1:2,=a", only: "trash backup",
	},
	"replaced-and-deleted": {
		before: "folder .Trash; put cur/$id:2, a", loss: "put tmp/x b; mv tmp/x cur/$id:2,; mv cur/$id:2, .Trash/cur",
		want: ".Trash/cur/1700000000.mx:2,=b cur/1700000000.mx:2,=a", only: "trash backup",
	},
	"suffix": {
		before: "folder .A; put .A/dovecot-keywords '2 Tax'; put .A/cur/1:2,S.locked a", loss: "rm -r .A; folder .A; put .A/dovecot-keywords '2 Junk'",
		want: ".A/cur/1:2,S.locked=a .A/dovecot-keywords=2 Junk",
	},
	"deep-and-intact": {before: "put cur/1:2, a; (descend; folder .; put cur/2:2, b)", loss: "rm cur/*", want: "cur/1:2,=a"},
	"deep-and-lost": {
		before: "put cur/1:2, a; (descend; folder .; put cur/2:2, b)", loss: "rm -r cur/* 0*", want: "cur/1:2,=a", refusal: "file name too long",
		except: map[string]sourceOutcome{"rescue": {want: "cur/1:2,=a"}}, // it saves the message
	},
	"compressed": {
		before: "put cur/1:2, a", loss: "gzip <cur/1:2, >tmp/x; mv tmp/x cur/1:2,", want: "cur/1:2,=gzip",
	},
	"renamed-account": {before: "put cur/1:2, a; put cur/2:2, b", loss: `rm cur/1*; mv "$0" "$0.new"`, path: ".new", want: "cur/1:2,=a cur/2:2,=b"},
	"new-owner": {
		before: "put cur/1:2, a", loss: `cd ..; rm -r "$0"; folder "$0"; put "$0/cur/2:2," b`, want: "cur/2:2,=b", refusal: "may belong to another person",
		except: map[string]sourceOutcome{"rescue": {want: "cur/2:2,=b"}}, // the mail goes to a separate account
	},
}

func TestRestoreCasesFromTrash(t *testing.T)  { testRestoreCases(t, "trash") }
func TestRestoreCasesFromBackup(t *testing.T) { testRestoreCases(t, "backup") }
func TestRestoreCasesFromRescue(t *testing.T) { testRestoreCases(t, "rescue") }

// testRestoreCases gives each case an account, and restores it. At full size, a second run must change nothing.
func testRestoreCases(t *testing.T, source string) {
	base := newBase(t)
	s := backedUpSite{trashSite{site: &site{base: base, mail: base + "/mail", data: base + "/data"}, keys: base + "/keys"}}
	harness.Run(t, "key", "create", "--key-file", s.keys)
	mkdir(t, s.mail, 0, 0o755)
	mkdir(t, base+"/backups", 0, 0o700)
	node := harness.Start(t, harness.Options{Data: s.data, Mount: s.mail, Args: []string{"--key-file", s.keys, "--encrypt", "--s3", "off"}})
	if source == "rescue" { // it takes mail in the trash for deleted on purpose
		harness.NoTrash(t, s.mail)
	}
	cases := maps.Clone(sourceCases)
	maps.DeleteFunc(cases, func(_ string, c sourceCase) bool { return c.only != "" && !strings.Contains(c.only, source) })
	run := func(name, script string) {
		must(t, 0, "bash", "-ec", sourceScript+script, s.mail+"/cases.test/"+name, harness.Binary(t))
	}
	for name, c := range cases {
		s.account(t, "cases.test", name, 0)
		run(name, "folder .; "+c.before)
	}
	if source != "trash" {
		s.backUp(t)
	}
	for name, c := range cases {
		run(name, c.loss)
	}
	if source == "rescue" {
		s.restore(t, "restored store", "--data", base+"/copy")
	}
	for round := range harness.Scale(1, 2) {
		var rescued []byte
		if source == "rescue" {
			node.Term()
			rescued, _ = exec.Command(harness.Binary(t), "rescue", "--data", s.data, "--key-file", s.keys, "--deleted", base+"/copy").CombinedOutput()
			node.Restart()
		}
		for name, c := range cases {
			home := s.mail + "/cases.test/" + name
			var out string
			var failed bool
			if source == "rescue" {
				out = strings.Join(regexp.MustCompile("(?m)^failed: /cases.test/"+name+"/.*").FindAllString(string(rescued), -1), "\n")
				failed = out != ""
			} else {
				args := map[string][]string{"trash": {"trash", "restore"}, "backup": s.command("restore")}[source]
				text, err := exec.Command(harness.Binary(t), append(args, home+c.path)...).CombinedOutput()
				out, failed = string(text), err != nil
			}
			want, differs := c.except[source]
			if !differs {
				want = sourceOutcome{c.want, c.refusal}
			}
			if strings.HasPrefix(c.path, ".") {
				home += c.path
			}
			if got := filesOf(t, home); got != want.want || failed != (want.refusal != "") || !strings.Contains(out, want.refusal) {
				t.Errorf("%s, round %d: the account has %q, want %+v; the output is:\n%s", name, round, got, want, out)
			}
		}
	}
	wantOutput(t, false, "DELETED", "trash", "ls", s.mail+"/cases.test")
}

var numberedName = regexp.MustCompile(`(_restored|rescued)-?\d+`)

// filesOf lists the files of an account as PATH=TEXT, with commas between the lines.
func filesOf(t *testing.T, home string) string {
	t.Helper()
	var files []string
	for path := range strings.Lines(must(t, 0, "find", home, "-maxdepth", "5", "-type", "f")) {
		path = strings.TrimSuffix(path, "\n")
		st, err := os.Stat(path)
		ok(t, "stat", err)
		text := fmt.Sprintf("sparse, %d MiB", st.Size()>>20)
		if used := st.Sys().(*syscall.Stat_t).Blocks * 512; used > st.Size()/10 || st.Size() == 0 {
			data, err := os.ReadFile(path)
			ok(t, "reading a file", err)
			if text = strings.ReplaceAll(strings.TrimSpace(string(data)), "\n", ","); strings.HasPrefix(text, "\x1f\x8b") {
				text = "gzip"
			}
		}
		files = append(files, fmt.Sprintf("%s=%.100s", numberedName.ReplaceAllString(strings.TrimPrefix(path, home+"/"), "$1"), text))
	}
	slices.Sort(files)
	return strings.Join(files, " ")
}
