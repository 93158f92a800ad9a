package e2e

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"pillarbox/test/harness"
)

// The trash has the account twice, with the same messages: it was restored from a backup, and removed again.
func TestTrashDryRunOfAnAccountThatWasRemovedTwice(t *testing.T) {
	const messages = 5
	s := newBackedUpSiteWithTrash(t)
	for user, to := range map[string][]string{"alice": nil, "bob": {"--to", "Restored"}} {
		home := s.writeInbox(t, user, messages)
		write(t, home+"/.forward", "carol\n", 0o644)
		s.backUp(t)
		ok(t, "removing the account", os.RemoveAll(home))
		s.restore(t, "restored the whole account", home)
		ok(t, "removing the account again", os.RemoveAll(home))
		type result struct {
			Restored    []struct{ Path string }
			Directories int
		}
		restore := func(flags ...string) result {
			return decode[result](t, harness.Run(t, slices.Concat([]string{"trash", "restore", "--format", "json"}, to, flags, []string{home})...))
		}
		if planned, done := restore("--dry-run"), restore(); len(done.Restored) < messages || !reflect.DeepEqual(planned, done) {
			t.Errorf("%s: the dry run lists %+v, but the restore returns %+v", user, planned, done)
		}
	}
}

func TestTrashReturnsAMessageOnceThatMovedBetweenTwoRemovals(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	bob := s.writeInbox(t, "bob", 3) // his messages have the same names
	wantOutput(t, true, "--to needs an existing Maildir", "trash", "restore", "--to", bob+"/Missing/.David", bob)
	for user, c := range map[string]struct{ to, inbox, prefix string }{
		"alice": {inbox: "alice/Maildir", prefix: "alice/Maildir/"},
		"carol": {"Restored", "carol/Maildir/.Restored", "carol/Maildir/.Restored"},
		"david": {bob + "/Maildir/.David", "bob/Maildir/.David", "bob/Maildir/.David"},
	} {
		home := s.writeInbox(t, user, 3)
		in := func(folder string, i int) string {
			for _, dir := range []string{"", "/cur", "/new", "/tmp"} {
				ok(t, "creating a folder", os.MkdirAll(home+"/Maildir/"+folder+dir, 0o755))
			}
			return home + "/Maildir/" + folder + "/cur/" + filepath.Base(inboxFile(home, i))
		}
		s.backUp(t)
		must(t, 0, "cp", "-p", inboxFile(home, 2), in(".Copies", 2))
		ok(t, "removing the account", os.RemoveAll(home))
		s.restore(t, "restored the whole account", home)
		ok(t, "moving a message", os.Rename(inboxFile(home, 0), in(".Work", 0)))
		ok(t, "removing the account again", os.RemoveAll(home))

		args := []string{"trash", "restore"}
		if c.to != "" {
			args = append(args, "--to", c.to, "--keep-folders")
		}
		wantOutput(t, false, "this list has it twice", slices.Concat(args, []string{"--dry-run", home})...)
		wantOutput(t, false, "files restored: 4 ", append(args, home)...)
		wantOutput(t, false, "files restored: 0 ", append(args, home)...)
		if c.to != "" {
			wantOutput(t, false, "the skipped messages stay in the trash", append(args, home)...)
		}
		for folder, want := range map[string]int{c.inbox: 2, c.prefix + ".Work": 1, c.prefix + ".Copies": 1} {
			if found, _ := filepath.Glob(filepath.Join(filepath.Dir(home), folder, "cur/*")); len(found) != want {
				t.Errorf("%s has %q, want %d messages", folder, found, want)
			}
		}
	}
}
