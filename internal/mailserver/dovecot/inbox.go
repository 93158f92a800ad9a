package dovecot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"pillarbox/internal/host/program"
)

// noSuchUser is an exit code of doveadm.
const noSuchUser = 67

// Instance is the running server of this host's default configuration.
type Instance struct {
	*Settings
	socket string // of doveadm-server
}

// Instance takes the default configuration. It returns nil if the server is stopped.
func (d *Settings) Instance(ctx context.Context) (*Instance, error) {
	dir, err := program.Output(ctx, "doveconf", "-h", "base_dir")
	if err != nil {
		return nil, err
	}
	socket := filepath.Join(strings.TrimSpace(dir), "doveadm-server")
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &Instance{d, socket}, conn.Close()
}

// Master returns the server's master process.
func (s *Instance) Master() (*Server, error) {
	text, err := os.ReadFile(filepath.Join(filepath.Dir(s.socket), "master.pid"))
	if err != nil {
		return nil, err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	return &Server{PID: pid, Settings: s.Settings}, err
}

// ServesLogins reports whether IMAP or POP3 is enabled.
func (d *Settings) ServesLogins() bool {
	return !slices.ContainsFunc(d.List, func(s Setting) bool {
		return s.Name == "protocols" && !strings.Contains(s.Value, "imap") && !strings.Contains(s.Value, "pop3")
	})
}

// InboxPath asks the running server where a user's inbox is, and returns "" for an unknown user.
// The server answers from the settings that it has loaded, and creates no file.
func (s *Instance) InboxPath(ctx context.Context, user string) (string, error) {
	return s.inboxPath(ctx, s.socket, user)
}

// InboxPath is Instance.InboxPath. The server must have Settings.
func (s *Server) InboxPath(ctx context.Context, user string) (string, error) {
	return s.Settings.inboxPath(ctx, s.proc("cwd/doveadm-server"), user)
}

func (d *Settings) inboxPath(ctx context.Context, socket, user string) (string, error) {
	if strings.ContainsAny(user, "*?") { // doveadm would list the matches
		return "", nil
	}
	out, err := program.Output(ctx, "doveadm", "-c", d.File, "-f", "json", "mailbox", "path", "-t", "mailbox", "-S", socket, "-u", user, "INBOX")
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == noSuchUser {
		return "", nil
	} else if err != nil {
		return "", err
	}
	var rows []struct{ Path string }
	if err := json.Unmarshal([]byte(out), &rows); err != nil || len(rows) != 1 || rows[0].Path == "" {
		return "", fmt.Errorf("doveadm has printed no path for the inbox of %s", user)
	}
	return rows[0].Path, nil
}

// MailDirectory returns the directory of a user's mail according to the settings, or "". A userdb may override it.
func (d *Settings) MailDirectory(user string) (dir string) {
	for _, p := range d.Directories() {
		if p.Kind == Mail && p.Personal() && !p.Virtual {
			dir = filepath.Clean(expand(p.Path, user))
		}
	}
	return dir
}

// InboxAtLogin derives a user's Maildir from a static userdb behind PAM. Such a server
// knows a user only during a login, so InboxPath fails. For other settings, it returns "".
func (d *Settings) InboxAtLogin(user string) string {
	if len(d.Lookups()) > 0 || !slices.Contains(d.userdbs, "static") || !slices.Equal(d.passdbs, []string{"pam"}) {
		return ""
	}
	var inbox string
	for _, kind := range []Kind{Mail, Inbox} {
		for _, p := range d.Directories() {
			if p.Kind == kind && p.Personal() && p.maildir {
				inbox = expand(p.Path, user)
			}
		}
	}
	if strings.Contains(inbox, "%") {
		return ""
	}
	return inbox
}
