package doveadm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
)

// Reader reads the mail of an account, in its place or in a restored copy. The userdb need not know its user any more.
type Reader struct {
	Way dovecot.Way

	server  *Server
	account string
	user    *User            // nil if the userdb does not know one
	mailbox *dovecot.Mailbox // nil if no Dovecot concerns the account
}

// Reading is the mail in one directory.
type Reading struct {
	Mailbox *dovecot.Mailbox // with the paths in that directory; nil if Dovecot's settings do not describe its contents
	User    *User            // nil if doveadm cannot be asked about it
	Way     dovecot.Way
	Removed []string // the links that led out of a copy
}

// Reader is Open for dovecot.ReadMail.
func (s *Server) Reader(ctx context.Context, account string) (*Reader, error) {
	u, way, err := s.Open(ctx, account, dovecot.ReadMail)
	r := &Reader{Way: way, server: s, account: account, user: u}
	if u != nil {
		r.mailbox = u.Mailbox
		return r, err
	}
	_, refused := errors.AsType[dovecot.Refusal](err)
	if isUnanswered := err != nil && !refused; isUnanswered && os.Geteuid() != 0 && !s.isNamed() {
		return r, nil // a user may read her own files, but not ask Dovecot
	}
	if _, lookup := s.User(ctx, account); !errors.Is(lookup, errNoUser) || len(customCommand()) > 0 {
		return r, err
	}
	if r.mailbox = s.describeFormer(account); r.mailbox != nil {
		r.Way, err = r.mailbox.Way(dovecot.ReadMail)
	}
	return r, err
}

// describeFormer describes a user whom the running server no longer knows. It returns nil unless the settings may apply to the account.
func (s *Server) describeFormer(account string) *dovecot.Mailbox {
	m := s.describeAbsent(account)
	if m == nil {
		return nil
	}
	if !mountpoint.Within(m.Home, account) || strings.Contains(m.Home, "%") {
		m = s.settings.Describe(m.User, []dovecot.Field{{Name: "home", Value: account}})
	}
	m.Stopped, m.Edited = false, s.edited
	return m
}

// ForAllTags returns a Reader with which Dovecot reads a copy of a plain Maildir. The names of a folder's files
// have letters for 26 tags, and only its index has the others. It returns nil if a copy lacks the index, or Dovecot is stopped.
func (r *Reader) ForAllTags(ctx context.Context) *Reader {
	if r.mailbox == nil || !r.server.Runs(ctx) {
		return nil
	}
	if index := r.mailbox.Index; index != "" && !mountpoint.Within(index, r.account) {
		return nil
	}
	served := *r
	served.Way = dovecot.ThroughDoveadm
	return &served
}

// CheckCopy refuses a mailbox that a copy of the account does not hold as a whole.
func (r *Reader) CheckCopy() error {
	m := r.mailbox
	if m == nil || r.Way == dovecot.Files {
		return nil
	}
	needed := [][2]string{{"lists of UIDs and tags", m.Control}, {"alternative storage", m.Alt}}
	if m.IsDbox() || m.Layout == dovecot.Indexed {
		needed = append(needed, [2]string{"indexes", m.Index})
	}
	if r.user != nil {
		needed = append(needed, [2]string{"folders", m.Root}, [2]string{"inbox", m.Inbox})
	}
	for _, part := range needed {
		if part[1] != "" && !mountpoint.Within(part[1], r.account) {
			return dovecot.Refuse("Dovecot keeps the user's %s in %q, so a backup of the account is not enough to read the mail with its folders and tags", part[0], part[1])
		}
	}
	return nil
}

// In returns the mail in the account's own directory, or in a copy of it. For ThroughDoveadm, it gives a copy to
// Dovecot's system user, and opens the directory above it to that user's group.
func (r *Reader) In(ctx context.Context, dir string) (Reading, error) {
	isCopy := dir != r.account
	if r.mailbox == nil {
		return Reading{}, nil
	} else if r.user != nil && !isCopy {
		return Reading{Mailbox: r.mailbox, User: r.user, Way: r.Way}, nil
	}
	m := r.movedTo(dir)
	if !findRoot(m, dir, r.user == nil) {
		return Reading{}, nil
	} else if r.Way == dovecot.Files {
		return Reading{Mailbox: m}, nil
	}
	if m.IsDbox() && m.Index == "" && exists(m.Inbox) && !exists(filepath.Join(m.Inbox, maildir.IndexLogFile)) {
		return Reading{}, dovecot.Refuse("the inbox of the %s has no index, so Dovecot would not show its flags", m.Format)
	}
	reading := Reading{Mailbox: m, Way: dovecot.ThroughDoveadm}
	d, err := r.runnerFor(ctx, m)
	if err == nil && isCopy {
		reading.Removed, err = handOver(dir, m)
	}
	if err == nil && isCopy {
		err = d.checkConfined(ctx, m, dir)
	}
	hasPlainLayout := m.Format == "maildir" && m.Layout == dovecot.MaildirPlus && m.Control == "" && m.Inbox == m.Root
	if err == nil && !isCopy && hasPlainLayout {
		if _, unreachable := d.Run(ctx, "mailbox list"); unreachable != nil { // it may be any Maildir of this host
			return Reading{}, context.Cause(ctx)
		}
	}
	reading.User = &User{Runner: d, Mailbox: m, dirs: map[string]string{}}
	return reading, err
}

// movedTo returns the description for another directory. A Maildir gets new indexes there, if the account does not have them.
func (r *Reader) movedTo(dir string) *dovecot.Mailbox {
	m := *r.mailbox
	m.Sieve = slices.Clone(m.Sieve)
	if dir == r.account {
		return &m
	}
	if !mountpoint.Within(m.Index, r.account) {
		m.Index = ""
	}
	for _, path := range []*string{&m.Home, &m.Root, &m.Inbox, &m.Index, &m.Control, &m.Alt, &m.Attachments} {
		if mountpoint.Within(*path, r.account) {
			*path = dir + strings.TrimPrefix(*path, r.account)
		}
	}
	if !mountpoint.Within(m.Home, dir) {
		m.Home = dir
	}
	m.Shared = slices.Clone(m.Shared)
	for i, ns := range m.Shared {
		if mountpoint.Within(ns.Path, r.account) {
			m.Shared[i].Path = dir + strings.TrimPrefix(ns.Path, r.account)
		}
	}
	return &m
}

// findRoot reports whether a directory has mail in the format of m. The site may have had another one at the time of a backup.
// The userdb may have moved the mail of a former user, so for that one it also tries the usual names.
func findRoot(m *dovecot.Mailbox, dir string, former bool) bool {
	candidates := []string{m.Root}
	for _, name := range maildir.UsualRootNames {
		if former {
			candidates = append(candidates, filepath.Join(dir, name))
		}
	}
	for _, root := range candidates {
		has := func(name string) bool { return exists(filepath.Join(root, name)) }
		hasDboxTree := has(maildir.DboxFolders) && !has("cur")
		hasMail := slices.ContainsFunc(maildir.RootMarkers, has) || has(maildir.ListLogFile)
		hasFormat := m.Layout == dovecot.Indexed || hasDboxTree == m.IsDbox()
		if !mountpoint.Within(root, dir) || !hasMail || !hasFormat {
			continue
		}
		if mountpoint.Within(m.Inbox, m.Root) {
			m.Inbox = root + strings.TrimPrefix(m.Inbox, m.Root)
		}
		m.Root = root
		return true
	}
	return false
}

// runnerFor lets the owner of the files stand in for a former user.
func (r *Reader) runnerFor(ctx context.Context, m *dovecot.Mailbox) (d Runner, err error) {
	d = r.server.runner()
	var fields []dovecot.Field
	if r.user != nil {
		if fields, err = d.userFields(ctx, r.user.user[1]); err != nil {
			return d, err
		}
		d.user = r.user.user
	} else {
		var st syscall.Stat_t
		if err := syscall.Stat(m.Root, &st); err != nil {
			return d, &fs.PathError{Op: "stat", Path: m.Root, Err: err}
		}
		m.UID, m.GID, d.env = st.Uid, st.Gid, []string{"USER=" + m.User, "HOME=" + m.Home, "PATH=" + os.Getenv("PATH")}
		d = d.with(fmt.Sprint("mail_uid=", m.UID), fmt.Sprint("mail_gid=", m.GID))
		if m.Version != "2.3" {
			d.user = []string{"--no-userdb-lookup"}
		}
	}
	m.Format = cmp.Or(m.Format, "maildir")
	d.root, d.inbox = m.Root, m.Inbox
	return d.with(r.server.settings.ForReading(fields, m)...), nil
}

// handOver gives a copy to Dovecot's system user. It removes the links that lead out of it, perhaps to the live mail.
// The link to the active Sieve script stays.
func handOver(dir string, m *dovecot.Mailbox) (removed []string, _ error) {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.Type() == fs.ModeSymlink && !strings.HasSuffix(path, dovecot.ScriptSuffix) {
			if target, err := filepath.EvalSymlinks(path); err != nil || !mountpoint.Within(target, dir) {
				if e.Name() != maildir.DboxAltLink {
					removed = append(removed, path)
				}
				return os.Remove(path)
			}
		}
		return os.Lchown(path, int(m.UID), int(m.GID))
	})
	if err := errors.Join(err, os.Chmod(dir, 0o700)); err != nil {
		return nil, err
	}
	above := filepath.Dir(dir)
	return removed, errors.Join(os.Chown(above, -1, int(m.GID)), os.Chmod(above, 0o710))
}

// checkConfined asks whether the overrides have moved each of the user's namespaces into a copy.
func (d Runner) checkConfined(ctx context.Context, m *dovecot.Mailbox, dir string) error {
	folders := []string{"INBOX"}
	for _, ns := range m.Shared {
		if ns.Type == "private" {
			folders = append(folders, ns.Prefix+"probe")
		}
	}
	for _, folder := range folders {
		for _, kind := range []string{"mailbox", "index", "control"} {
			path, err := d.path(ctx, kind, folder)
			if err != nil {
				return fmt.Errorf("read the restored copy, for which Dovecot must be able to enter $TMPDIR: %w", err)
			}
			if path != "" && !mountpoint.Within(path, dir) {
				return dovecot.Refuse("Dovecot keeps some of the user's mail or indexes in %q, and cannot be made to read a backup instead", filepath.Dir(path))
			}
		}
	}
	return nil
}
