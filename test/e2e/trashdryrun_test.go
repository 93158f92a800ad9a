package e2e

import (
	"os"
	"path/filepath"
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
		restored := func(flags ...string) (paths []string) {
			type result struct{ Restored []struct{ Path string } }
			args := slices.Concat([]string{"trash", "restore", "--format", "json"}, to, flags, []string{home})
			for _, it := range decode[result](t, harness.Run(t, args...)).Restored {
				paths = append(paths, it.Path)
			}
			slices.Sort(paths)
			return paths
		}
		if planned, done := restored("--dry-run"), restored(); len(done) < messages || !slices.Equal(planned, done) {
			t.Errorf("%s: the dry run lists %q, but the restore returns %q", user, planned, done)
		}
	}
}

func TestTrashDryRunOfAMessageThatMovedBetweenTwoRemovals(t *testing.T) {
	s := newBackedUpSiteWithTrash(t)
	home := s.writeInbox(t, "alice", 2)
	s.backUp(t)
	ok(t, "removing the account", os.RemoveAll(home))
	s.restore(t, "restored the whole account", home)
	for _, dir := range []string{"", "/cur", "/new", "/tmp"} {
		mkdir(t, home+"/Maildir/.Work"+dir, vmailID, 0o700)
	}
	ok(t, "moving a message", os.Rename(inboxFile(home, 0), home+"/Maildir/.Work/cur/"+filepath.Base(inboxFile(home, 0))))
	ok(t, "removing the account again", os.RemoveAll(home))
	wantOutput(t, false, "this list has it twice", "trash", "restore", "--dry-run", home)
	wantOutput(t, false, "files restored: 2 ", "trash", "restore", home)
}
