package rollback

import (
	"testing"

	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/dovecot"
)

func TestNewerMailOutsideTheMaildirIsNamed(t *testing.T) {
	box := &dovecot.Mailbox{
		Format: "maildir", Layout: dovecot.MaildirPlus, Root: "/m/ann/Maildir",
		Shared: []dovecot.Namespace{{Type: "private", Path: "/m/ann/Archive"}},
	}
	for path, want := range map[string]snapshot.Action{
		"/m/ann/Maildir/cur/1":       snapshot.Kept,
		"/m/ann/Maildir/.Work/new/1": snapshot.Kept,
		"/m/ann/Archive/.2026/cur/1": snapshot.Kept,
		"/m/ann/Maildir.old/cur/1":   snapshot.Unverified,
		"/m/ann/Maildir/old/cur/1":   snapshot.Unverified,
	} {
		r := Result{Changes: []snapshot.Change{{Action: snapshot.Kept, Path: path}}}
		r.nameUnseen("/m/ann", box, nil)
		if got := r.Changes[0].Action; got != want {
			t.Errorf("%s is %s, want %s", path, got, want)
		}
	}
}
