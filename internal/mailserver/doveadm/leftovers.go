package doveadm

import (
	"context"
	"errors"
	"slices"
	"strings"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
)

// Leftover is a Part that the removal of an account would leave.
type Leftover struct {
	Part
	// Own means that the part is certainly this user's, and that no other user has anything in it.
	Own bool
	// Certain means that Dovecot or its settings tie the user to the account, and that Path has no variables.
	Certain bool
	// IsAttachments marks the directory to which dboxfile.Record.Attachments refers.
	IsAttachments bool
	// GuessedUser is the user's name if only the account's own name suggests it, so that it may be another account's user.
	GuessedUser string
}

// ErrUndescribed means that neither a running server nor its settings say where an account's user has data.
var ErrUndescribed = errors.New("no Dovecot on this host knows the account, so indexes or attachments may remain elsewhere; see --dovecot-conf")

// Leftovers is Outside, and says which parts may be deleted with the account.
func (s *Server) Leftovers(ctx context.Context, account, dir string) (list []Leftover, _ error) {
	parts, err := s.Outside(ctx, account, dir)
	if err != nil {
		return nil, err
	}
	m, certain := s.tiedTo(ctx, account)
	if m == nil {
		return nil, ErrUndescribed
	}
	guessed := ""
	if root := resolved(s.settings.DescribeStopped(m.User).Root); m.Stopped && !mountpoint.Within(root, account) {
		hasMailElsewhere := root != "" && exists(root) // as the original of a drill has
		guessed, certain = m.User, certain && !hasMailElsewhere
	}
	for _, p := range parts {
		isAttachments := m.Attachments != "" && resolved(m.Attachments) == p.Path
		isShared := s.isShared(m.User, p.Path)
		p.Shared = p.Shared || isShared
		list = append(list, Leftover{p, certain && !isShared && isOwn(m, account, p.Path), certain, isAttachments, guessed})
	}
	for _, path := range m.Paths() { // only a running server can expand hashes, and only for its users
		isInHome := m.Home != "" && mountpoint.Within(*path, m.Home)
		if strings.Contains(*path, "%") && !isInHome && !mountpoint.Within(*path, m.Root) {
			list = append(list, Leftover{Part: Part{Name: "directory", Path: *path}})
		}
	}
	if !m.Stopped {
		return list, nil
	}
	for _, name := range dovecot.UserNames(account) { // the user may have had another of these names
		inbox := s.settings.Describe(name, []dovecot.Field{{Name: "home", Value: account}}).Inbox
		isListed := slices.ContainsFunc(list, func(l Leftover) bool { return mountpoint.Within(resolved(inbox), l.Path) })
		if name != m.User && exists(inbox) && !isListed && !mountpoint.Within(resolved(inbox), dir) {
			list = append(list, Leftover{Part: Part{Name: "inbox", Path: inbox, IsMail: true, Shared: true}})
		}
	}
	return list, nil
}

// tiedTo describes the user of an account. That is certain if the running server names the user, if it has
// no user of the account's name any more, or if the settings alone lead from that name to the account.
func (s *Server) tiedTo(ctx context.Context, account string) (_ *dovecot.Mailbox, certain bool) {
	u, err := s.User(ctx, account)
	if err == nil {
		return u.Mailbox, true
	}
	m := s.describeAbsent(account)
	if m != nil && errors.Is(err, errNotRunning) {
		return m, mountpoint.Within(resolved(s.settings.DescribeStopped(m.User).Root), account)
	}
	return m, errors.Is(err, errNoUser)
}

// isOwn requires a path that a setting names, and that is named after the user.
func isOwn(m *dovecot.Mailbox, account, path string) bool {
	names := strings.Split(strings.TrimSuffix(path, dovecot.ScriptSuffix), "/")
	local, domain, hasDomain := strings.Cut(m.User, "@")
	hasBothParts := hasDomain && slices.Contains(names, local) && slices.Contains(names, domain)
	isNamed := slices.Contains(names, m.User) || hasBothParts
	isSet := slices.ContainsFunc(m.Paths(), func(p *string) bool { return !mountpoint.Within(*p, account) && resolved(*p) == path })
	return isNamed && isSet && !mountpoint.Within(account, path)
}

// isShared reports whether the settings put something of another user at or below a path.
func (s *Server) isShared(user, path string) bool {
	others := []string{"other-" + user, "other@" + user} // the name may be that of a domain
	if local, _, hasDomain := strings.Cut(user, "@"); hasDomain {
		others[1] = local + "@other.invalid"
	}
	return slices.ContainsFunc(others, func(other string) bool {
		return slices.ContainsFunc(s.settings.DescribeStopped(other).Paths(), func(p *string) bool { return mountpoint.Within(resolved(*p), path) })
	})
}

// resolved leaves a path alone if it cannot follow its links.
func resolved(path string) string {
	if real, err := mountpoint.Resolve(path); err == nil && path != "" {
		return real
	}
	return path
}
