package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"pillarbox/internal/mountpoint"
	"pillarbox/internal/program"
)

const reloadDovecot = "systemctl try-reload-or-restart dovecot"

// runningInbox asks Dovecot for a user's inbox. It reports a server that still follows the links of a
// migration although its settings name the store. A reload is safe then, because both lead to the same mail.
func (t *tracer) runningInbox(ctx context.Context, user string) (string, error) {
	inbox, err := t.dovecot.InboxPath(ctx, user)
	if dir := t.dovecot.MailDirectory(user); inbox != "" && t.host.inStore(dir) && !mountpoint.Within(inbox, dir) && mountpoint.Within(resolve(inbox), resolve(dir)) {
		f := automatic("The running Dovecot reaches the store through an old path that is not in its settings.", change{apply: reloadDovecot})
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
	_, err := stat(filepath.Join(inbox, "dovecot-uidlist"))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("PAM may not know %s, who is no system user and has never opened %s; log in as that user", user, inbox)
	}
	return err
}
