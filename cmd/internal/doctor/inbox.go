package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/program"
	"pillarbox/internal/mailserver/dovecot"
)

const reloadDovecot = "systemctl try-reload-or-restart dovecot"

// runningInbox asks Dovecot for a user's inbox. It reports a server that still follows the links of a
// migration although its settings name the store. A reload is safe then, because both lead to the same mail.
func (t *tracer) runningInbox(ctx context.Context, user string) (string, error) {
	inbox, err := t.dovecot.InboxPath(ctx, user)
	if dir := t.dovecot.MailDirectory(user); inbox != "" && t.host.inStore(dir) && !mountpoint.Within(inbox, dir) && mountpoint.Within(resolve(inbox), resolve(dir)) {
		reloads := []change{{apply: reloadDovecot}}
		if t.postfix != nil { // its delivery processes may have the old path too, and cannot be asked
			reloads = append(reloads, change{apply: reloadPostfix})
		}
		f := automatic("The running Dovecot reaches the store through an old path that is not in its settings.", reloads...)
		f.Advice = "If the path comes from the userdb, change it there."
		t.result.add(f)
	}
	return inbox, err
}

// checkDerivedInbox looks for reasons to doubt an inbox that follows only from Dovecot's files, as with PAM.
func (t *tracer) checkDerivedInbox(ctx context.Context, user, inbox string) error {
	if file, err := t.dovecot.EditedFile(); err != nil {
		return err
	} else if file != "" {
		return fmt.Errorf("PAM allows no lookups, and the running Dovecot has not read the changes in %s; run 'doveadm reload'", file)
	}
	t.result.examined("by Dovecot's settings (PAM allows no lookups)")
	if _, err := program.Output(ctx, "getent", "passwd", "--", user); err == nil {
		return nil
	}
	if _, err := stat(inbox); errors.Is(err, fs.ErrNotExist) { // it has never received mail
		return nil
	}
	_, err := stat(filepath.Join(inbox, maildir.UIDListFile))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("PAM may not know %s, who is no system user and has never opened %s; log in as that user", user, inbox)
	}
	return err
}

// checkAccess requires that the running Dovecot sees a user's inbox in the store, and may write or create it.
func (t *tracer) checkAccess(ctx context.Context, name, inbox string) error {
	if !t.host.inStore(inbox) {
		return nil
	}
	dir := nearestExisting(resolve(inbox))
	if master, err := t.dovecot.Master(); err != nil {
		return err
	} else if !master.Sees(dir) {
		t.result.add(automatic("The running Dovecot does not see the mount.", change{apply: "systemctl try-restart dovecot"}))
	}
	settings, err := t.dovecot.ForUser(ctx, name)
	if err != nil {
		return err
	}
	owner, err := mailOwner(settings.Owner())
	if err != nil {
		return fmt.Errorf("the owner of the mail of %s: %w", name, err)
	}
	if denied(ctx, owner, "-w", dir, t.result) {
		t.result.advise("Give the user the same UID on every mail host, or correct the directory's owner.",
			"Dovecot serves %s as UID %d, which may not write to %s.", name, owner.Uid, dir)
	}
	return nil
}

// mailOwner returns the credentials of a user's mail processes. The settings have names or numbers.
func mailOwner(owner dovecot.Owner) (*syscall.Credential, error) {
	ids := []string{owner.User}
	if u, err := user.Lookup(ids[0]); err == nil {
		ids[0] = u.Uid
	}
	for _, group := range owner.Groups {
		if g, err := user.LookupGroup(group); err == nil {
			group = g.Gid
		}
		ids = append(ids, group)
	}
	return credentialOf(ids)
}

func nearestExisting(path string) string {
	for _, err := stat(path); errors.Is(err, fs.ErrNotExist); _, err = stat(path) {
		path = filepath.Dir(path)
	}
	return path
}

// mailElsewhere returns an account's inbox, if a delivery to mailbox would create a second one.
func mailElsewhere(account, mailbox string) string {
	exists := func(path string) bool { return nearestExisting(path) == path }
	if account == "" || exists(mailbox) || isFolder(mailbox) {
		return ""
	}
	for _, name := range append([]string{"."}, maildir.UsualRootNames...) {
		if dir := filepath.Join(account, name); exists(dir+"/cur") || exists(filepath.Join(dir, maildir.DboxFolders, "INBOX")) {
			return dir
		}
	}
	return ""
}

func isFolder(mailbox string) bool {
	name := filepath.Base(mailbox)
	return strings.HasPrefix(name, ".") && !slices.Contains(maildir.RootNames, name)
}
