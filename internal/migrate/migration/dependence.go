package migration

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/program"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/mailserver/postfix"
	"pillarbox/internal/migrate/mailimport"
)

// The names of the mail servers in a Dependence.
const (
	Dovecot = "Dovecot"
	Postfix = "Postfix"
	Exim    = "Exim"
)

// Dependence says why this host still needs a store. The entries of the first four lists are for the admin.
type Dependence struct {
	Remaining []string // mail that this host would not have without the store
	OldPaths  []string // settings that must still be changed
	Unloaded  []string // servers that must be reloaded, because they may still have such settings
	Unknown   []string // what could not be checked
	Others    []string // files and directories of the store that no mail server uses
	Servers   []string // the mail servers that use the store
	// HasMailboxes is false if the host only forwards mail, and so does not need the remaining mail.
	HasMailboxes bool
}

// dependenceCheck compares the inventory of the store with the paths of the mail servers.
type dependenceCheck struct {
	Dependence
	inventory
	users    []string        // guessed from the inventory
	dirNames map[string]bool // the elements of the servers' paths
}

// CheckDependence examines a directory of a store and this host's mail servers. On a bare mount point, it finds no mail.
func CheckDependence(ctx context.Context, store mailimport.Store, dir string, dovecots []*dovecot.Server) Dependence {
	c := &dependenceCheck{dirNames: map[string]bool{}}
	c.inventory = inventory{store: store, top: dir, files: map[string]time.Time{}, targets: map[string]bool{}, entrances: map[string]bool{}}
	c.note("the store", c.read(ctx, "."))
	for _, rel := range slices.Concat(c.accounts, c.moved, c.others) {
		c.users = append(c.users, dovecot.GuessUser(rel))
	}
	for _, s := range dovecots {
		c.note(Dovecot, c.checkDovecot(ctx, s))
	}
	p, err := postfix.ReadSettings(ctx)
	c.note(Postfix, cmp.Or(err, c.checkPostfix(ctx, p)))
	c.Unloaded, err = runningServers{dovecots, p, c.users, c.needsStore}.unloaded(ctx)
	c.note("the running servers", err)
	c.note(Exim, c.checkExim(ctx))
	for _, rel := range append(c.uncopiedFiles(), c.others...) {
		if first, _, _ := strings.Cut(rel, "/"); c.dirNames[first] { // such as attachments, indexes, or a home with mbox files
			c.accounts = append(c.accounts, rel)
		} else {
			c.Others = append(c.Others, filepath.Join(dir, rel))
		}
	}
	slices.Sort(c.accounts)
	for _, rel := range c.accounts {
		c.Remaining = append(c.Remaining, filepath.Join(dir, rel)+" is still in the store")
	}
	c.Remaining = append(c.Remaining, c.broken...)
	return c.Dependence
}

func (c *dependenceCheck) note(subject string, err error) {
	if err != nil {
		c.Unknown = append(c.Unknown, fmt.Sprintf("cannot check %s: %v", subject, err))
	}
}

// serverPaths collects the paths of one mail server.
type serverPaths struct {
	*oldPaths
	mailboxes []string
	suspect   bool // it may use the store under a path that is unknown
}

func (c *dependenceCheck) beginServer(name string, files []string) *serverPaths {
	return &serverPaths{oldPaths: newOldPaths(name, files, c.needsStore)}
}

func (c *dependenceCheck) addPath(s *serverPaths, subject, path string, isMailbox bool) {
	s.check(subject, path)
	for name := range strings.SplitSeq(path, "/") {
		c.dirNames[name] = true
	}
	if isMailbox {
		s.mailboxes = append(s.mailboxes, fixedPart(path))
	}
}

// endServer also reports a server that was pointed at a third directory, where it would create empty mailboxes.
func (c *dependenceCheck) endServer(s *serverPaths) {
	if lines := s.lines(); len(lines) > 0 || s.suspect {
		c.OldPaths, c.Servers = append(c.OldPaths, lines...), append(c.Servers, s.server)
		return
	}
	targets := slices.Sorted(maps.Keys(c.targets))
	inTarget := func(path string) bool {
		return slices.ContainsFunc(targets, func(target string) bool { return mountpoint.Within(resolve(path), target) })
	}
	if len(targets) > 0 && len(s.mailboxes) > 0 && !slices.ContainsFunc(s.mailboxes, inTarget) {
		c.OldPaths = append(c.OldPaths, fmt.Sprintf("%s: it uses %s, but the mail has moved to %s", s.server, s.mailboxes[0], targets[0]))
	}
}

func (c *dependenceCheck) checkDovecot(ctx context.Context, s *dovecot.Server) error {
	if s.Settings == nil {
		if hasMountOf(s, c.top) {
			return s.Err
		}
		return nil
	}
	c.HasMailboxes = true
	paths := c.beginServer(Dovecot, s.Settings.Files())
	defer c.endServer(paths)
	paths.checkSettings(s.Settings)
	user := func(u dovecot.User) {
		for _, p := range u.Directories {
			c.addPath(paths, subjectOf(p, u.Name), p.Path, p.OwnedByUser())
		}
	}
	user(dovecot.User{Directories: s.Settings.Directories()})
	for batch := range slices.Chunk(c.users, dovecot.BatchSize) {
		users, err := s.Lookup(ctx, batch...)
		if err != nil && len(s.Settings.Lookups()) > 0 { // PAM allows no lookups in a static userdb, whose paths are in the settings
			return err
		}
		for _, u := range users {
			user(u)
		}
	}
	return s.EachUser(ctx, user)
}

func (c *dependenceCheck) checkPostfix(ctx context.Context, p postfix.Settings) error {
	const sample = 10
	if p == nil {
		return nil
	}
	paths := c.beginServer(Postfix, p.Files())
	defer c.endServer(paths)
	addresses := slices.Clone(c.users[:min(len(c.users), sample)])
	if base := p.VirtualBase(); base != "" {
		c.addPath(paths, "virtual_mailbox_base", base, false)
		mailboxes, err := p.Mailboxes(ctx)
		if err != nil {
			return err
		}
		for i, m := range mailboxes {
			c.addPath(paths, "the mailbox of "+m.Address, filepath.Join(base, m.Path), false)
			if i < sample && !slices.Contains(addresses, m.Address) {
				addresses = append(addresses, m.Address)
			}
		}
	}
	if p["mailbox_transport"] == "" {
		c.checkSystemUsers(ctx, p, paths)
	}
	for _, address := range addresses {
		route, err := p.Route(ctx, address)
		if err != nil {
			return err
		}
		if route.Delivery == postfix.Maildir || route.Delivery == postfix.Mbox {
			c.addPath(paths, "the mailbox of "+address, route.Target, true)
		}
		if c.HasMailboxes = c.HasMailboxes || endsHere(route); route.Delivery == postfix.Command {
			paths.suspect = len(c.accounts) > 0
			return fmt.Errorf("the program in %s chooses the mailboxes", route.Target)
		}
	}
	return nil
}

// checkSystemUsers finds the mailboxes of local(8), also while the store is not mounted.
func (c *dependenceCheck) checkSystemUsers(ctx context.Context, p postfix.Settings, paths *serverPaths) {
	if p["home_mailbox"]+p["mailbox_command"] == "" {
		paths.check("mail_spool_directory", p["mail_spool_directory"])
		return
	}
	entries, err := program.Output(ctx, "getent", "passwd")
	c.note("the system users", err)
	for entry := range strings.Lines(entries) {
		if f := strings.Split(entry, ":"); len(f) == 7 && f[5] != c.top { // the owner of virtual mailboxes gets no mail
			paths.check("the mailbox of "+f[0], filepath.Join(f[5], cmp.Or(p["home_mailbox"], "Maildir")))
		}
	}
}

// endsHere reports whether a message stays on this host, in a mailbox or in the queue.
func endsHere(route postfix.Route) bool {
	if host, _, err := net.SplitHostPort(route.Target); route.Delivery == postfix.LMTP && err == nil {
		return host == "localhost" || net.ParseIP(host).IsLoopback()
	}
	return route.Delivery != postfix.Rejected && route.Delivery != postfix.Forwarded
}

// checkExim also finds the outage routers, which name the mount point and would defer all mail without the store.
func (c *dependenceCheck) checkExim(ctx context.Context) error {
	if program.Find("exim") == "" {
		return nil
	}
	c.HasMailboxes = true
	file, err := program.Output(ctx, "exim", "-bP", "configure_file")
	if err != nil {
		return err
	}
	config, err := program.Output(ctx, "exim", "-bP", "config")
	paths := c.beginServer(Exim, []string{strings.TrimSpace(file)})
	for line := range strings.Lines(config) {
		for _, path := range pathsIn(line) {
			c.addPath(paths, "its configuration", path, false)
		}
	}
	c.endServer(paths)
	return err
}
