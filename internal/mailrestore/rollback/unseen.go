package rollback

import (
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/dovecot"
)

// nameUnseen fails for newer mail that lies in the account but outside its Maildir, as after "mv Maildir Maildir.old".
// Without Dovecot's settings, it goes by the directories that have left the snapshot's Maildirs.
func (r *Result) nameUnseen(account string, box *dovecot.Mailbox, strayDirs []string) {
	isUnseen := func(path string) bool {
		return slices.ContainsFunc(strayDirs, func(dir string) bool { return mountpoint.Within(path, dir) })
	}
	if box != nil && box.IsDbox() {
		return
	} else if box != nil && mountpoint.Within(box.Root, account) {
		isUnseen = func(path string) bool { return !shows(box, filepath.Dir(filepath.Dir(path))) }
	}
	for i, c := range r.Changes {
		if c.Action == snapshot.Kept && c.GUID+c.UID == "" && mountpoint.Within(c.Path, account) && isUnseen(c.Path) {
			r.Changes[i].Action = snapshot.Unverified
			r.Changes[i].Error = "this newer message is outside the user's Maildir folders, so the user may not see it; move it to one of them"
		}
	}
}

// shows reports whether the settings give the user a Maildir folder.
func shows(box *dovecot.Mailbox, folder string) bool {
	inOtherNamespace := func(n dovecot.Namespace) bool { return mountpoint.Within(folder, n.Path) }
	switch {
	case folder == box.Root, folder == box.Inbox, slices.ContainsFunc(box.Shared, inOtherNamespace):
		return true
	case box.Layout == dovecot.MaildirPlus:
		return filepath.Dir(folder) == box.Root && strings.HasPrefix(filepath.Base(folder), ".")
	}
	return mountpoint.Within(folder, box.Root)
}
