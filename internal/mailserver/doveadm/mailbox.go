package doveadm

import (
	"context"
	"errors"
	"strings"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
)

// Mailbox describes an account for a caller that runs no command in it, usually with one process.
// Without a running server, or for a user that the userdb has lost, it goes by the settings alone.
// It returns nil if no Dovecot concerns the account.
func (s *Server) Mailbox(ctx context.Context, account string) (*dovecot.Mailbox, error) {
	if name := dovecot.UserNames(account)[0]; s.Runs(ctx) && s.edited == "" && !isPattern(name) {
		m, err := s.lookUp(ctx, name) // User repeats an error
		if err == nil && m.Format != "" && mountpoint.Within(m.Root, account) {
			return m, nil
		}
	}
	u, err := s.User(ctx, account)
	if _, absent := errors.AsType[absence](err); absent {
		return s.describeAbsent(account), nil
	} else if err != nil {
		return nil, err
	}
	return u.Mailbox, nil
}

// UnmountedMailbox is Mailbox for a store whose mount point is unknown. The account's path begins at the store's root.
func (s *Server) UnmountedMailbox(ctx context.Context, account string) (*dovecot.Mailbox, error) {
	runs := s.Runs(ctx)
	if s.settings == nil {
		return nil, s.CheckConf(ctx)
	}
	for _, name := range dovecot.UserNames(account) {
		m := s.settings.DescribeStopped(name)
		if runs && !isPattern(name) {
			found, err := s.lookUp(ctx, name)
			if err == nil {
				m = found
			} else if exitCode(err) != exitNoUser {
				return nil, err
			}
		}
		if strings.Contains(m.Root+"/", account+"/") {
			return m, nil
		}
	}
	return s.describeAbsent(account), nil
}

// Intended is Mailbox, but also describes the user whom the account's path suggests if her mail is elsewhere.
func (s *Server) Intended(ctx context.Context, account string) (*dovecot.Mailbox, error) {
	m, err := s.Mailbox(ctx, account)
	hasUser := m != nil && !m.Stopped
	if err != nil || hasUser || !s.Runs(ctx) {
		return m, err
	}
	for _, name := range dovecot.UserNames(account) {
		if isPattern(name) {
			break
		}
		if elsewhere, err := s.lookUp(ctx, name); exitCode(err) != exitNoUser {
			return elsewhere, err
		}
	}
	return m, nil
}

// isPattern reports whether doveadm would take a name for that of several users.
func isPattern(name string) bool { return strings.ContainsAny(name, "*?") }
