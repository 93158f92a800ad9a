package dovecot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"pillarbox/internal/host/program"
)

// Server is a running Dovecot.
type Server struct {
	PID int // of its master process
	// Settings is nil if this host's doveconf cannot read them, as in a container. Err then says why.
	Settings *Settings
	Err      error
}

func (s *Server) String() string { return fmt.Sprintf("Dovecot (process %d)", s.PID) }

func (s *Server) proc(name string) string { return fmt.Sprintf("/proc/%d/%s", s.PID, name) }

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// Running returns the servers of this host and of its containers. It needs root.
func Running(ctx context.Context) (servers []*Server, _ error) {
	processes, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	for _, p := range processes {
		if name, _ := p.Comm(); name != "dovecot" { // the process may have ended
			continue
		}
		s := &Server{PID: p.PID}
		conf, err := os.Readlink(s.proc("cwd/dovecot.conf")) // the master works in its base_dir
		switch {
		case err != nil:
			continue
		case !s.Sees("/") || !s.Sees(conf):
			s.Err = errors.New("it runs in a container")
		case !sameFile(s.proc("ns/net"), "/proc/self/ns/net"): // another machine, in effect
			continue
		default:
			if s.Settings, s.Err = ReadSettings(ctx, conf); s.Settings == nil && s.Err == nil {
				s.Err = errors.New("doveconf is not installed")
			}
		}
		servers = append(servers, s)
	}
	return servers, nil
}

// Sees reports whether a path without symbolic links names the same file for the server as here.
func (s *Server) Sees(path string) bool { return s.SeesAt(path, path) }

// SeesAt reports whether the server has a file of this host under some path.
func (s *Server) SeesAt(path, there string) bool { return sameFile(path, s.proc("root")+there) }

func (s *Server) doveadm(ctx context.Context, args ...string) (string, error) {
	return program.Output(ctx, "doveadm", append([]string{"-c", s.Settings.File}, args...)...)
}

// BatchSize is a good number of names for one Lookup.
const BatchSize = 500

// Lookup returns the users that exist among some names.
func (s *Server) Lookup(ctx context.Context, names ...string) ([]User, error) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return strings.ContainsAny(name, "*?") }) // doveadm would list the matches
	if len(names) == 0 {
		return nil, nil
	}
	out, err := s.doveadm(ctx, append([]string{"user", "-u", "--"}, names...)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == noSuchUser {
		err = nil
	}
	return s.Settings.ParseUsers(out), err
}

// ListsUsers reports whether a userdb may be able to list its users.
func (d *Settings) ListsUsers() bool {
	return slices.ContainsFunc(d.userdbs, func(driver string) bool { return driver != "static" })
}

// EachUser calls fn for all users that the userdbs can list. A static userdb lists none.
func (s *Server) EachUser(ctx context.Context, fn func(User)) error {
	if !s.Settings.ListsUsers() {
		return nil
	}
	out, err := s.doveadm(ctx, "user", "*")
	if err != nil {
		return err
	}
	for names := range slices.Chunk(strings.FieldsFunc(out, func(r rune) bool { return r == '\n' }), BatchSize) {
		users, err := s.Lookup(ctx, names...)
		if err != nil {
			return err
		}
		for _, u := range users {
			fn(u)
		}
	}
	return nil
}

// OpenInbox has the running server open a user's inbox, and returns its UIDVALIDITY. The work is
// done by a process of the server, with its mounts and restrictions.
func (s *Server) OpenInbox(ctx context.Context, user string) (validity string, _ error) {
	out, err := s.doveadm(ctx, "-f", "json", "mailbox", "status", "-S", s.proc("cwd/doveadm-server"), "-u", user, "uidvalidity", "INBOX")
	if err != nil {
		return "", err
	}
	var rows []struct {
		UIDValidity json.Number `json:"uidvalidity"`
	}
	if err := json.Unmarshal([]byte(out), &rows); err != nil || len(rows) != 1 {
		return "", fmt.Errorf("doveadm has printed no status for the inbox of %s", user)
	}
	return rows[0].UIDValidity.String(), nil
}
