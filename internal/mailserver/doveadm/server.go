package doveadm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// Exit codes of doveadm.
const (
	exitUsage  = 64
	exitNoUser = 67
)

// absence says why this host has no Dovecot to ask about some mail.
type absence string

func (a absence) Error() string { return string(a) }

const (
	errNotRunning absence = "Dovecot does not run on this host, or needs --dovecot-conf"
	errNoUser     absence = "it is not the location of a Dovecot user's inbox"
	errPattern    absence = "doveadm would take the account's name for a pattern"
	errNotOwn     absence = "the folder is not among those of the account's Dovecot user"
)

// Server is the Dovecot of this host, which may not exist. It is safe for concurrent use.
type Server struct {
	Conf string // "" for the default configuration

	once       sync.Once
	err        error
	globalKeys bool // of mail_crypt

	mu          sync.Mutex
	lastAccount string // a restore asks for its user several times, and each search takes processes
	lastUser    Runner
}

// Runs reports whether Dovecot can be asked.
func (s *Server) Runs(ctx context.Context) bool {
	s.once.Do(func() { s.err = s.find(ctx) })
	return s.err == nil
}

// CheckConf fails if Conf is set and unusable.
func (s *Server) CheckConf(ctx context.Context) error {
	if s.Conf == "" || s.Runs(ctx) || errors.Is(s.err, errNotRunning) {
		return nil
	}
	return s.err
}

// User finds the user whose inbox is in an account. It creates nothing.
func (s *Server) User(ctx context.Context, account string) (*User, error) {
	if !s.Runs(ctx) {
		return nil, s.err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastAccount != account {
		d, err := Live(ctx, s.Conf, account, account)
		if exitCode(err) == exitNoUser {
			err = errNoUser
		}
		if err != nil {
			return nil, err
		}
		s.lastAccount, s.lastUser = account, d
	}
	return &User{Runner: s.lastUser, globalKeys: s.globalKeys, dirs: map[string]string{"INBOX": s.lastUser.inbox}}, nil
}

// doveconf returns the output of that program.
func (s *Server) doveconf(ctx context.Context, args ...string) (string, error) {
	if s.Conf != "" {
		args = append([]string{"-c", s.Conf}, args...)
	}
	out, err := exec.CommandContext(ctx, "doveconf", args...).Output()
	if err != nil && s.Conf == "" {
		return "", errNotRunning
	} else if err != nil {
		return "", fmt.Errorf("doveconf cannot read %q: %w", s.Conf, err)
	}
	return string(out), nil
}

func (s *Server) find(ctx context.Context) error {
	base, err := s.doveconf(ctx, "-h", "base_dir") // Dovecot 2.4 omits the default from its list of all settings
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(strings.TrimSuffix(base, "\n"), "master.pid"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err != nil || errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
		return errNotRunning
	}
	settings, err := s.doveconf(ctx, "-a")
	s.globalKeys = hasGlobalKeys(settings)
	return err
}

// hasGlobalKeys reads the output of doveconf.
func hasGlobalKeys(settings string) bool {
	for line := range strings.SplitSeq(settings, "\n") {
		if words := strings.Fields(line); len(words) > 2 && strings.Contains(words[0], "crypt_global_private_key") {
			return true
		}
	}
	return false
}

func exitCode(err error) int {
	if exit, is := errors.AsType[*exec.ExitError](err); is {
		return exit.ExitCode()
	}
	return 0
}

// lacksPlugin reports whether doveadm does not know a command.
func lacksPlugin(err error) bool {
	return err != nil && (exitCode(err) == exitUsage || strings.Contains(err.Error(), "Unknown command"))
}
