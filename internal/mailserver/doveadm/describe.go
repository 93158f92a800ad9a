package doveadm

import (
	"context"
	"encoding/json"
	"fmt"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
)

// findUser tries the login names that an account's path suggests, and then the userdb's list.
func (s *Server) findUser(ctx context.Context, account string) (*User, error) {
	u, err := s.findAmong(ctx, account, dovecot.UserNames(account))
	if err != errNoUser && err != errElsewhere {
		return u, err
	}
	if s.listed == nil {
		s.listed = s.listUsers(ctx)
	}
	var names []string
	for _, listed := range s.listed {
		if listed.Uses(account) {
			names = append(names, listed.Name)
		}
	}
	if len(names) != 1 { // of several users, none owns the account
		return nil, err
	}
	return s.findAmong(ctx, account, names)
}

// listUsers returns the users that the userdb lists. Many cannot list any, so a failure only ends the list.
func (s *Server) listUsers(ctx context.Context) []dovecot.User {
	users := []dovecot.User{}
	if !s.settings.ListsUsers() {
		return users
	}
	all, _ := s.runner().output(ctx, "user", "*")
	names := strings.FieldsFunc(all, func(r rune) bool { return r == '\n' })
	for batch := range slices.Chunk(names, dovecot.BatchSize) {
		out, _ := s.runner().output(ctx, append([]string{"user", "-u", "--"}, batch...)...)
		users = append(users, s.settings.ParseUsers(out)...)
	}
	return users
}

func (s *Server) findAmong(ctx context.Context, account string, names []string) (*User, error) {
	var failure error = errNoUser
	for _, name := range names {
		if isPattern(name) {
			return nil, errPattern
		}
		u, err := s.describe(ctx, name)
		switch {
		case exitCode(err) == exitNoUser:
		case err != nil:
			failure = err
		case mountpoint.Within(u.Root, account) || mountpoint.Within(u.Inbox, account):
			return u, s.checkLoaded(ctx, u)
		case len(customCommand()) > 0:
			failure = dovecot.Refuse("the mail of %s is in %q for Dovecot, and not in %q; its container must have the store at the same path as this host", name, u.Root, account)
		case failure == errNoUser:
			failure = errElsewhere
		}
	}
	return nil, failure
}

// lookUp describes a user from the settings and the userdb. It does not open the mail location.
func (s *Server) lookUp(ctx context.Context, name string) (*dovecot.Mailbox, error) {
	d := s.runner()
	fields, err := d.userFields(ctx, name)
	if err != nil {
		return nil, err
	}
	m := s.settings.Describe(name, fields)
	m.Edited = s.edited
	if m.UID, m.GID, err = systemIDs(fields); err != nil {
		return nil, fmt.Errorf("the system user of %s: %w", name, err)
	}
	for _, path := range m.Paths() {
		if !strings.Contains(*path, "%") {
			continue
		}
		expanded, err := d.output(ctx, "user", "-e", *path, "--", name)
		if err != nil {
			return nil, err
		}
		*path = strings.TrimSuffix(expanded, "\n")
	}
	for _, path := range []*string{&m.Home, &m.Root, &m.Index, &m.Control, &m.Alt, &m.Attachments} {
		if err := mountpoint.ResolveIfSet(path); err != nil {
			return nil, err
		}
	}
	for i, ns := range m.Shared {
		if filepath.IsAbs(ns.Path) {
			m.Shared[i].Path = resolved(ns.Path)
		}
	}
	return m, nil
}

// describe also asks for the paths and the format that the settings leave open.
func (s *Server) describe(ctx context.Context, name string) (*User, error) {
	m, err := s.lookUp(ctx, name)
	if err != nil {
		return nil, err
	}
	d := s.runner()
	d.user, d.root = []string{"-u", name}, m.Root
	if m.Root == "" || exists(m.Root) {
		d.inbox, err = d.path(ctx, "mailbox", "INBOX")
	} else { // the question could create the location
		d.inbox = m.Inbox
		err = mountpoint.ResolveIfSet(&d.inbox)
	}
	if err != nil && exitCode(err) != exitNoFolder {
		return nil, err
	}
	m.Inbox, m.Root = d.inbox, d.top()
	if m.Format == "" {
		m.SetDetected(detectFormat(m))
	}
	return &User{Runner: d, Mailbox: m}, nil
}

func (d Runner) userFields(ctx context.Context, name string) (fields []dovecot.Field, _ error) {
	var out strings.Builder
	if err := d.run(ctx, &out, "json", "user", name); err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(out.String()), &fields); err != nil {
		return nil, fmt.Errorf("doveadm user: %w", err)
	}
	return fields, nil
}

// systemIDs reads the fields uid and gid, which may be names.
func systemIDs(fields []dovecot.Field) (uid, gid uint32, _ error) {
	value := func(name string) string {
		if i := slices.IndexFunc(fields, func(f dovecot.Field) bool { return f.Name == name }); i >= 0 {
			return fields[i].Value
		}
		return ""
	}
	owner, group := value("uid"), value("gid")
	if named, err := user.Lookup(owner); err == nil {
		owner = named.Uid
	}
	if named, err := user.LookupGroup(group); err == nil {
		group = named.Gid
	}
	u, errOwner := strconv.ParseUint(owner, 10, 32)
	g, errGroup := strconv.ParseUint(group, 10, 32)
	if errOwner != nil || errGroup != nil {
		return 0, 0, fmt.Errorf("this host does not know the uid %q or the gid %q", owner, group)
	}
	return uint32(u), uint32(g), nil
}

// checkLoaded refuses edited settings that put a folder elsewhere than the running server does.
func (s *Server) checkLoaded(ctx context.Context, u *User) error {
	if s.edited == "" || u.Layout == dovecot.Indexed {
		return nil
	}
	running := u.Runner
	running.user = append([]string{"-S", filepath.Join(s.baseDir, "doveadm-server")}, u.user...)
	for _, folder := range []string{"INBOX", u.Prefix + "probe"} {
		edited, err := u.path(ctx, "mailbox", folder)
		if err != nil {
			return err
		}
		if loaded, err := running.path(ctx, "mailbox", folder); err != nil || loaded != edited {
			return dovecot.NotReloaded(s.edited)
		}
	}
	return nil
}

// detectFormat follows Dovecot, for settings that name no format.
func detectFormat(m *dovecot.Mailbox) string {
	switch {
	case isDbox(m.Inbox) && exists(filepath.Join(m.Root, maildir.MdboxStorage)):
		return "mdbox"
	case isDbox(m.Inbox):
		return "sdbox"
	case isDirectory(m.Inbox) || !exists(m.Inbox):
		return "maildir"
	}
	return "mbox"
}
